// The replay of a simulated run. It draws the views at the time of the slider with the matrix of the web UI.

import { h, patch } from "../../../agent/page/dom.js";
import { groupedTable, listenToGroups, ranges } from "../../../agent/page/groups.js";
import { addressed, capitalised } from "../../../agent/page/words.js";
import { Views, sampleStep, survey } from "./history.js";
import { player } from "./player.js";
import { spread } from "./spread.js";
import { seconds, track } from "./track.js";

/** @typedef {import("./history.js").Mark} Mark */

/** Further faults are counted. */
const FAULTS_NAMED_MAX = 4;
/** Playing a whole run takes at most this long. */
const PLAY_MS = 30_000;
/** @type {Record<string, string>} */
const VERDICT_TONES = { converged: "alive", converging: "suspect", unknown: "suspect", partitioned: "failed" };

/** @type {{history: import("./history.js").History, faults: Mark[], style: string}} */
const { history, faults: planned, style } = JSON.parse(document.getElementById("replay-data")?.textContent ?? "");
const { duration_ms, step_ms, members, observers, labels } = history;
const views = new Views(history);
const events = survey(history);
const verdicts = history.verdicts.map(([at_ms, name, words], index, all) => ({
  at_ms,
  until_ms: all[index + 1]?.[0] ?? duration_ms,
  tone: VERDICT_TONES[name],
  text: capitalised(words),
}));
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

const { slider, button: play, jump: moveTo } = player("Time", show, () => Math.min(duration_ms, PLAY_MS));
Object.assign(slider, { max: end, step: step_ms });
const jump = (/** @type {number} */ at_ms) => moveTo(position(at_ms));
const [back, forward] = ["Previous event", "Next event"].map((text) => h("button", { type: "button" }, text));
const clock = h("output", { "aria-live": "off" });
const verdict = h("b", { id: "verdict-on-views" });
const lanes = h(
  "div",
  { class: "track" },
  h("span", { class: "note" }, "Time"),
  slider,
  track({ duration_ms, faults, events, verdicts }),
);
const picture = h("div", { id: "matrix-body" });
const log = h("div", { id: "latest" });
const step = sampleStep(history);
const sampled = step > 1 ? ` The rows are a sample: one node in ${step}.` : "";

/** The events of the member that the reader has clicked, or all. */
function chosen() {
  const member = addressed();
  return member ? marks.filter((mark) => mark.members?.includes(member) ?? true) : marks;
}

function drawViews() {
  const running = views.running();
  const listed = [...members.keys()].filter((member) => views.counts[member].some((count) => count > 0));
  const names = listed.map((member) => members[member]);
  const stopped = observers.filter((name, observer) => views.listed[observer] === 0 && names.includes(name));
  const table = groupedTable({
    rows: { names: running.map((observer) => observers[observer]), noun: step > 1 ? "sampled node" : "node", step },
    columns: { names, noun: "member" },
    look: (row, column) => views.look(running[row], listed[column]),
  });
  patch(
    picture,
    h("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": "Who sees whom" }, table),
    stopped.length > 0 && h("p", { class: "note" }, `Not running: ${ranges(stopped)}`),
  );
}

/** The member and the number of events that the log shows. */
let logged = "";

function drawLog(/** @type {number} */ at_ms) {
  const member = addressed();
  const latest = chosen()
    .filter((mark) => mark.at_ms <= at_ms)
    .reverse();
  if (logged === `${member} ${latest.length}`) return;
  logged = `${member} ${latest.length}`;
  // A fault causes many events, which push it out of sight in the list.
  const causes = faults.filter((fault) => fault.at_ms <= at_ms && at_ms < (fault.until_ms ?? Infinity));
  const named = causes.slice(-FAULTS_NAMED_MAX).map((fault) => `${fault.text} at ${seconds(fault.at_ms)}`);
  if (causes.length > named.length) named.unshift(`${causes.length - named.length} earlier`);
  const item = (/** @type {Mark} */ mark, /** @type {number} */ index) =>
    h(
      "li",
      { key: `${latest.length - index}` },
      h("time", null, seconds(mark.at_ms)),
      h("i", { class: `sign ${mark.tone}` }),
      h("span", null, mark.text),
    );
  patch(
    log,
    h("h3", null, "Latest events", member && [` of ${member} `, h("a", { href: "#all" }, "(show all)")]),
    causes.length > 0 && h("p", { key: "faults", id: "faults" }, h("b", null, "Faults: "), named.join("; ")),
    h(
      "div",
      { key: "events", class: "scroll", tabindex: 0, role: "group", "aria-label": "Latest events" },
      h(
        "ol",
        { class: "log" },
        latest.length ? latest.map(item) : h("li", { class: "note" }, "Nothing has happened yet."),
      ),
    ),
  );
}

let drawn = -1;

function show(/** @type {number} */ at) {
  const time = seconds(Math.min(at, duration_ms));
  slider.setAttribute("aria-valuetext", time);
  clock.textContent = time;
  const current = verdicts.findLast(({ at_ms }) => at_ms <= at);
  verdict.className = `sign ${current?.tone}`;
  verdict.textContent = current?.text ?? "";
  lanes.style.setProperty("--now", at / end);
  views.seek(at);
  if (drawn !== views.applied) drawViews();
  drawn = views.applied;
  drawLog(at);
}

const positions = () => chosen().map((mark) => position(mark.at_ms));
back.addEventListener("click", () => jump(positions().findLast((at) => at < slider.valueAsNumber) ?? 0));
forward.addEventListener("click", () => jump(positions().find((at) => at > slider.valueAsNumber) ?? end));
lanes.addEventListener("click", (/** @type {Event} */ { target }) => {
  if (target instanceof HTMLElement && target.dataset.at) jump(Number(target.dataset.at));
});
addEventListener("hashchange", () => show(slider.valueAsNumber));
listenToGroups(picture, drawViews);

document
  .getElementById("replay")
  ?.attachShadow({ mode: "open" })
  .append(
    h("style", null, style),
    h(
      "section",
      { id: "matrix" },
      h("div", { class: "head" }, clock, verdict, h("div", { class: "buttons" }, back, play, forward)),
      lanes,
      picture,
      h("p", { class: "note" }, `A click opens a group. Views are recorded every ${step_ms} ms.${sampled}`),
      log,
    ),
  );
document
  .getElementById("spread")
  ?.attachShadow({ mode: "open" })
  .append(h("style", null, style), spread(history.updates, labels));
// A reader has come to see what went wrong, so the replay opens at the end of the longest partition, or else at the
// first fault.
const partitions = verdicts
  .filter(({ tone }) => tone === "failed")
  .sort((a, b) => b.until_ms - b.at_ms - (a.until_ms - a.at_ms));
jump(partitions[0] ? partitions[0].until_ms - step_ms : (faults.find((fault) => fault.at_ms > 0)?.at_ms ?? end));
