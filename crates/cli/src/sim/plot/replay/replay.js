// The replay of a simulated run. It draws the views at the time of the slider with the matrix of the web UI.

import { h, patch } from "../../../agent/page/dom.js";
import { grid, views as holders } from "../../../agent/page/matrix.js";
import { addressed, capitalised } from "../../../agent/page/words.js";
import { Views, survey } from "./history.js";
import { overview } from "./overview.js";
import { seconds, track } from "./track.js";

/** @typedef {import("./history.js").Mark} Mark */

/** Larger clusters get an overview instead of a table. */
const TABLE_MAX = 16;
const LOG_MAX = 6;
/** Playing a whole run takes at most this long. */
const PLAY_MS = 30_000;
const LEGEND = { alive: "up", strained: "not serving, or old tags", suspect: "suspect", failed: "down", left: "left" };

/** @type {{history: import("./history.js").History, faults: Mark[], style: string}} */
const { history, faults: planned, style } = JSON.parse(document.getElementById("replay-data")?.textContent ?? "");
const { duration_ms, step_ms, members, observers, nodes } = history;
const views = new Views(history);
const { events, splits } = survey(history);
const byTime = (/** @type {Mark} */ a, /** @type {Mark} */ b) => a.at_ms - b.at_ms;
const faults = planned.map((fault) => ({ ...fault, tone: "fault", text: capitalised(fault.text) })).sort(byTime);
const ends = faults.flatMap(({ until_ms, text }) =>
  until_ms == null || until_ms > duration_ms ? [] : [{ at_ms: until_ms, tone: "fault", text: `${text} ends` }],
);
/** @type {Mark[]} */
const marks = [...faults, ...ends, ...events].sort(byTime);

/** The first position of the slider that is not before this time. */
const position = (/** @type {number} */ ms) => Math.ceil(ms / step_ms) * step_ms;
const end = position(duration_ms);

/** @type {HTMLInputElement} */
const slider = h("input", { type: "range", min: 0, max: end, step: step_ms, "aria-label": "Time" });
const [back, play, forward] = ["Previous event", "Play", "Next event"].map((text) => h("button", { type: "button" }, text));
const clock = h("output", { "aria-live": "off" });
const lanes = h("div", { class: "track" }, h("span", { class: "note" }, "Time"), slider, track({ duration_ms, faults, events, splits }));
const large = Math.max(members.length, observers.length) > TABLE_MAX ? overview(views) : null;
const picture = large?.element ?? h("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": "Who sees whom" });
const side = h("div", { class: "side" });
const log = h("div", { id: "latest" });
const legend = h(
  "ul",
  { class: `legend note${large ? " squares" : ""}` },
  Object.entries(LEGEND).map(([tone, text]) => h("li", null, h("i", { class: `${large ? "swatch" : "sign"} ${tone}` }), text)),
  h("li", null, h("i", { class: "none" }), "unknown, or the node does not run"),
);
const sampled = observers.length < nodes ? ` The rows are ${observers.length} of the ${nodes} nodes.` : "";

/** The events of the member that the reader has clicked, or all. */
function chosen() {
  const member = addressed();
  return member ? marks.filter((mark) => mark.members?.includes(member) ?? true) : marks;
}

function drawViews() {
  if (large) large.draw();
  else {
    const links = (/** @type {number} */ observer) => new Map(members.map((name, member) => [name, views.link(observer, member)]));
    const rows = observers.map((node, observer) => ({ node, by: links(observer) }));
    patch(picture, grid(rows, members));
  }
  const reports = views.running().map((observer) => ({
    node: observers[observer],
    view_id: views.hashes[observer].toString(16).padStart(8, "0"),
  }));
  const begun = new Set(members.filter((_, member) => views.counts[member].some((count) => count > 0)));
  const silent = observers.filter((name, observer) => views.listed[observer] === 0 && begun.has(name));
  patch(side, holders({ reports, silent }));
}

function drawLog(/** @type {number} */ at_ms) {
  const member = addressed();
  const latest = chosen().filter((mark) => mark.at_ms <= at_ms).slice(-LOG_MAX).reverse();
  const item = (/** @type {Mark} */ mark) =>
    h("li", null, h("time", null, seconds(mark.at_ms)), h("i", { class: `sign ${mark.tone}` }), h("span", null, mark.text));
  patch(
    log,
    h("h3", null, "Latest events", member && [` of ${member} `, h("a", { href: "#all" }, "(show all)")]),
    h("ol", { class: "log" }, latest.length ? latest.map(item) : h("li", { class: "note" }, "Nothing has happened yet.")),
  );
}

let drawn = -1;

function show(/** @type {number} */ at_ms) {
  const at = Math.min(position(at_ms), end);
  const time = seconds(Math.min(at, duration_ms));
  slider.value = `${at}`;
  slider.setAttribute("aria-valuetext", time);
  clock.textContent = time;
  lanes.style.setProperty("--now", at / end);
  views.seek(at);
  if (drawn !== views.applied) drawViews();
  drawn = views.applied;
  drawLog(at);
}

/** @type {number | null} The requested animation frame, while the run plays. */
let playing = null;

function pause() {
  if (playing != null) cancelAnimationFrame(playing);
  playing = null;
  play.textContent = "Play";
}

function start() {
  const [from, begun] = [slider.valueAsNumber % end, performance.now()];
  const step = () => {
    show(from + (performance.now() - begun) * Math.max(1, duration_ms / PLAY_MS));
    if (slider.valueAsNumber < end) playing = requestAnimationFrame(step);
    else pause();
  };
  play.textContent = "Pause";
  step();
}

function jump(/** @type {number} */ at_ms) {
  pause();
  show(at_ms);
}

const positions = () => chosen().map((mark) => position(mark.at_ms));
slider.addEventListener("input", () => jump(slider.valueAsNumber));
play.addEventListener("click", () => (playing == null ? start() : pause()));
back.addEventListener("click", () => jump(positions().findLast((at) => at < slider.valueAsNumber) ?? 0));
forward.addEventListener("click", () => jump(positions().find((at) => at > slider.valueAsNumber) ?? end));
lanes.addEventListener("click", (/** @type {Event} */ { target }) => {
  if (target instanceof HTMLElement && target.dataset.at) jump(Number(target.dataset.at));
});
addEventListener("hashchange", () => show(slider.valueAsNumber));
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawViews);

document.getElementById("replay")?.attachShadow({ mode: "open" }).append(
  h("style", null, style),
  h(
    "section",
    { id: "matrix" },
    h("div", { class: "head" }, clock, h("div", { class: "buttons" }, back, play, forward)),
    lanes,
    h("div", { id: "matrix-body" }, picture, side),
    legend,
    h("p", { class: "note" }, `Views are recorded every ${step_ms} ms.${sampled}`),
    log,
  ),
);
// The replay opens at the first fault, because a reader has come to see what follows it.
show(faults.find((fault) => fault.at_ms > 0)?.at_ms ?? end);
