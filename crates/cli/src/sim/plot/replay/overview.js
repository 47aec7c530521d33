// The matrix of a cluster that is too large for a table: one small square for each observer and member.

import { h } from "../../../agent/page/dom.js";
import { STATUS } from "../../../agent/page/words.js";

/** @typedef {import("./history.js").Views} Views */

/** The classes whose colours the squares have. */
const TONES = ["alive", "suspect", "failed", "left", "strained"];

/** Creates the overview. `draw` shows the present state of `views`. */
export function overview(/** @type {Views} */ views) {
  const { members, observers } = views.history;
  const label = "Who sees whom. The text beside it says which nodes hold which view.";
  /** @type {HTMLCanvasElement} */
  const canvas = h("canvas", { width: members.length, height: observers.length, role: "img", "aria-label": label });
  const swatches = TONES.map((tone) => h("i", { class: `swatch ${tone}`, hidden: true }));
  const hint = "Point at a square to read it.";
  const pointed = h("p", { class: "note pointed" }, hint);
  const ends = (/** @type {string} */ axis, /** @type {string[]} */ names, /** @type {string} */ title) =>
    h("p", { class: `note ${axis}` }, [names[0], title, names.at(-1)].map((text) => h("span", null, text)));

  canvas.addEventListener("pointerleave", () => pointed.replaceChildren(hint));
  canvas.addEventListener("pointermove", ({ offsetX, offsetY }) => {
    const index = (/** @type {number} */ share, /** @type {string[]} */ names) =>
      Math.max(0, Math.min(names.length - 1, Math.floor(share * names.length)));
    const [member, observer] = [index(offsetX / canvas.clientWidth, members), index(offsetY / canvas.clientHeight, observers)];
    const link = views.link(observer, member);
    const status = link ? /** @type {Record<string, string>} */ (STATUS)[link.status] : "unknown";
    const words = `sees ${members[member]} as ${status}${link?.remark ? `, ${link.remark}` : ""}`;
    pointed.replaceChildren(`${observers[observer]} ${views.listed[observer] > 0 ? words : "does not run"}`);
  });

  function draw() {
    const context = canvas.getContext("2d");
    if (!context) return;
    const colours = new Map(TONES.map((tone, index) => [tone, getComputedStyle(swatches[index]).color]));
    context.clearRect(0, 0, members.length, observers.length);
    for (const observer of views.running()) {
      for (const member of members.keys()) {
        const link = views.link(observer, member);
        if (!link) continue;
        context.fillStyle = colours.get(link.remark ? "strained" : link.status) ?? "";
        context.fillRect(member, observer, 1, 1);
      }
    }
  }

  const parts = [ends("across", members, "member"), ends("down", observers, "seen by"), canvas, pointed, swatches];
  return { element: h("div", { class: "overview" }, parts), draw };
}
