// The marks below the slider: faults, events, and the verdict on the views.

import { h } from "../../../agent/page/dom.js";

/** @typedef {import("./history.js").Mark} Mark */

/** Marks that are closer than this share of the run would cover each other. */
const RESOLUTION = 1 / 600;
const FAULT_LANES = 3;

/** `12.34 s`. */
export const seconds = (/** @type {number} */ ms) => `${(ms / 1_000).toFixed(2)} s`;

/** @param {{duration_ms: number, faults: Mark[], events: Mark[], verdicts: Mark[]}} run */
export function track({ duration_ms, faults, events, verdicts }) {
  const percent = (/** @type {number} */ ms) => `${(100 * Math.min(ms, duration_ms)) / duration_ms}%`;
  const mark = (/** @type {Mark} */ { at_ms, until_ms, tone, text }) =>
    h("i", {
      class: `mark ${tone}`,
      style: `left: ${percent(at_ms)}; width: ${percent(Math.min(until_ms ?? at_ms, duration_ms) - at_ms)}`,
      title: `${seconds(at_ms)}: ${text}`,
      "data-at": at_ms,
    });
  const lane = (/** @type {string} */ name, /** @type {string} */ title, /** @type {Mark[]} */ marks) => [
    h("span", { class: "note" }, title),
    h("div", { class: `lane ${name}` }, marks.map(mark)),
  ];

  // Faults that overlap get lanes of their own.
  /** @type {Mark[][]} */
  const lanes = [[]];
  for (const fault of faults) {
    const isFree = (/** @type {Mark[]} */ marks) => marks.every((other) => (other.until_ms ?? other.at_ms) < fault.at_ms);
    if (!lanes.some(isFree) && lanes.length < FAULT_LANES) lanes.push([]);
    (lanes.find(isFree) ?? lanes[FAULT_LANES - 1]).push(fault);
  }
  const place = (/** @type {Mark} */ { at_ms, tone }) => `${Math.round(at_ms / duration_ms / RESOLUTION)} ${tone}`;
  const visible = new Map(events.map((event) => [place(event), event]));
  return [
    lanes.map((marks, index) => lane("faults", index === 0 ? "Faults" : "", marks)),
    lane("events", "Events", [...visible.values()]),
    lane("verdicts", "Views", verdicts),
  ];
}
