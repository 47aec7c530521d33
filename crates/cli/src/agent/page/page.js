// The page of an agent: what the cluster looks like from its node.

import { $, h, keepingFocus, patch } from "./dom.js";
import { drawDrawer, listenToAddress } from "./drawer.js";
import { eventList } from "./events.js";
import { askMore, follow } from "./feed.js";
import { listenToGroups } from "./groups.js";
import { matrix } from "./matrix.js";
import { listenToListKeys, memberList } from "./members.js";
import { listenToKeys, ring } from "./ring.js";
import { areOutdated, currentProblems, isStale, onChange, set, state } from "./store.js";
import { count, duration, memberLink, sentence, time } from "./words.js";
import { bar } from "./zones.js";

/** Further problems are folded. */
const PROBLEMS_MAX = 3;
/** The members' own answers count as the best evidence for this long, in milliseconds. */
const LINKS_FRESH = 15_000;

/** A remedy that the previous problem has too is shown only there. */
function problem({ about, text, message, remedy }, index, all) {
  const isRepeated = remedy && remedy === all[index - 1]?.remedy;
  const known = state.view.members.some(({ name }) => name === about);
  const title = about && h("strong", null, known ? memberLink(about) : about);
  return h("li", null, title, h("div", null, sentence(isRepeated ? message : text)));
}

function drawProblems(problems) {
  const more = problems.slice(PROBLEMS_MAX);
  patch(
    $("problems"),
    problems.length > 0 && h("ul", null, problems.slice(0, PROBLEMS_MAX).map(problem)),
    more.length > 0 &&
      h("details", null, h("summary", null, count(more.length, "more problem")), h("ul", null, more.map(problem))),
  );
}

function drawCounts(view) {
  const { all, up, unreachable, suspect, down, replaced } = view.counts;
  const parts = [
    ["alive", up],
    ["strained", unreachable],
    ["suspect", suspect],
    ["failed", down],
  ];
  const item = (status, number, word) =>
    h("li", { class: number ? status : "zero" }, h("b", null, number), ` ${word}`);
  const items = [
    item("all", all, all === 1 ? "member" : "members"),
    item("alive", up, "up"),
    unreachable > 0 && item("strained", unreachable, "unreachable"),
    item("suspect", suspect, "suspect"),
    item("failed", down, "down"),
    replaced > 0 && item("left", replaced, "replaced"),
  ];
  patch($("counts"), h("ul", { "aria-label": "Number of members" }, items), bar(parts));
}

function drawGroups({ groups: [head, ...rows] }) {
  const title = (text) => h("th", { scope: "col" }, text[0].toUpperCase() + text.slice(1));
  const row = (cells) => h("tr", null, cells.map((text) => h("td", null, text)));
  $("groups").hidden = rows.length === 0;
  patch($("group-list"), h("thead", null, h("tr", null, head.map(title))), h("tbody", null, rows.map(row)));
}

/** Whether the views agree: by the answers of the members while those are current, or else by this node's sample. */
function agreement() {
  const { view, links, events } = state;
  const isCurrent = links && Date.now() - links.at < LINKS_FRESH && !(links.at < events[0]?.at) && !areOutdated(links);
  return links?.summary && (links.isComplete || (isCurrent && view.sure)) ? links.summary : view.agreement;
}

/** The verdict, and whether it is current. Old data is never shown as current. */
function drawVerdict() {
  const { view, at, lost } = state;
  const stale = isStale();
  if (!view) {
    document.body.dataset.tone = lost ? "lost" : "wait";
    patch($("verdict"), lost ? "The node does not answer" : "Connecting to the node");
    return;
  }
  // A local cluster knows of faults that its node has not noticed.
  const { tone, text } = (!stale && state.links?.verdictOf?.(view)) || view.verdict;
  document.body.dataset.tone = stale ? "lost" : tone;
  document.body.classList.toggle("doubtful", stale || !view.sure);
  const silence = `The node ${view.node} does not answer`;
  patch($("verdict"), stale ? silence : text);
  const doubt = !view.sure && `May be out of date: ${text}.`;
  patch($("doubt"), stale ? ["Out of date since ", time(at), `. ${silence}.`] : doubt);
  patch($("agreement"), stale ? ["At ", time(at), ` it said: ${text}.`] : sentence(agreement()));
  patch(
    $("connection"),
    h(
      "span",
      { class: `sign ${stale ? "failed" : "alive"}` },
      stale ? `${duration((Date.now() - at) / 1_000)} old` : "Live",
    ),
  );
  const sign = { alive: "●", suspect: "?", failed: "×" }[tone];
  document.title = `${stale ? "× No answer" : `${sign} ${text}`} · ${view.cluster || view.node}`;
}

let paused = false;
/** The `eventsEpoch` of the events that the list shows. */
let listedEpoch;
let matrixInputs = [];

function drawPanels() {
  const { view, links, measure } = state;
  drawVerdict();
  if (!view) return;
  patch($("cluster"), view.cluster || "Headcount");
  patch($("observer"), "seen from ", memberLink(view.node));
  drawCounts(view);
  drawProblems(currentProblems());
  drawGroups(view);
  patch($("ring-body"), ring());
  const [list, note] = memberList();
  patch($("list"), list);
  patch($("list-note"), note);
  if (!paused || listedEpoch !== state.eventsEpoch) patch($("event-list"), eventList(state.events));
  listedEpoch = state.eventsEpoch;
  const inputs = [links, measure, areOutdated(links)];
  if (inputs.some((input, index) => input !== matrixInputs[index])) {
    matrixInputs = inputs;
    patch($("matrix-body"), matrix());
  }
}

function draw() {
  keepingFocus(drawPanels);
  if (state.view) drawDrawer();
}

/** Ages grow while the data is current. */
function tick() {
  // Data can become stale without a change of the state, and the drawer must show that too.
  if (isStale()) return set({});
  drawVerdict();
  state.now = Date.now();
  for (const element of document.querySelectorAll("[data-since]")) {
    patch(element, duration((state.now - element.dataset.since) / 1_000));
  }
}

$("pause").addEventListener("click", ({ target }) => {
  paused = !paused;
  target.setAttribute("aria-pressed", paused);
  set({});
});
$("filter").addEventListener("input", ({ target }) => set({ filter: target.value.trim() }));
$("measure").addEventListener("change", ({ target }) => set({ measure: target.value }));
document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches("input")) return;
  event.preventDefault();
  $("filter").focus();
});
onChange(draw);
listenToKeys();
listenToListKeys();
listenToGroups($("matrix-body"), () => patch($("matrix-body"), matrix()));
listenToAddress();
follow($("matrix"));
addEventListener("hashchange", askMore);
setInterval(tick, 1_000);
