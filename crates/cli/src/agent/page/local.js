// The controls of a local cluster: faults, and the choice of the node whose view the page shows. Only
// `headcount local` serves this file.

import { $, h, keepingFocus, patch } from "./dom.js";
import { amendLinks, followNode } from "./feed.js";
import { statesOf, withLocalViews } from "./local-views.js";
import { set } from "./store.js";
import { capitalised, list } from "./words.js";

/** @import { Cluster, LocalNode } from "./local-views.js" */

/**
 * The buttons for selected nodes. `states` are those to which the action applies, if not to all.
 * @type {{path: string, label: string, hint: string, states?: string[]}[]}
 */
const ACTIONS = [
  { path: "kill", label: "Kill", hint: "End the process: its ports close", states: ["running", "paused"] },
  { path: "power-off", label: "Power off", hint: "Turn the host off: nothing answers", states: ["running", "paused"] },
  { path: "pause", label: "Pause", hint: "Stop the process, as SIGSTOP does", states: ["running"] },
  { path: "resume", label: "Resume", hint: "Let a paused process continue", states: ["paused"] },
  { path: "leave", label: "Leave", hint: "Leave the cluster gracefully", states: ["running"] },
  { path: "restart", label: "Restart", hint: "Start a new process with the same name" },
  { path: "partition", label: "Partition", hint: "Separate the selected nodes from all others" },
];

/** After these actions a node has no view. */
const ENDING = ["kill", "power-off", "leave"];

/** @type {Record<string, string>} */
const TONES = { running: "alive", paused: "frozen", powered_off: "failed", killed: "failed", left: "left" };

/** More nodes get small buttons, so that every side of a partition stays in sight. */
const ROOMY_MAX = 16;

/** Controls that take more of the window's height scroll away with the page. */
const STICKY_SHARE_MAX = 0.4;

/** Node buttons that take more of the window's height would push the verdict off the first screen. */
const ABOVE_VERDICT_SHARE_MAX = 0.3;

const HINT = "Select nodes, then choose what happens to them.";
const NO_ANSWER = { text: "The local cluster does not answer.", isError: true };

/** @type {Cluster | null} */
let cluster = null;
/** @type {Set<string>} */
const selected = new Set();
let note = { text: HINT, isError: false };
const addressedNode = () => new URLSearchParams(location.search).get("node");
/** The node that the address named when the page last read or wrote it. */
let inAddress = addressedNode();
/** The node whose view the reader has chosen, or to which the page has moved. */
let wanted = inAddress;
/** @type {string | undefined} The node whose view the page shows. */
let shown;
/** Counts the answers to actions, so that a slower poll does not undo one. */
let answers = 0;
/** Whether an action waits for its answer. */
let isActing = false;
/** Whether the latest poll got no answer. */
let isLost = false;
/** @type {string | undefined} The node that the tab key reaches. The arrow keys move on from there. */
let reached;

const panel = h("aside", { id: "local", "aria-label": "Local cluster" });
const chooser = h("select", { id: "seen-from" });
/** Says why the page has moved to another node. */
const moveNote = h("small", { id: "move-note", "aria-live": "polite" });

/** @param {LocalNode} node */
const hasView = ({ state }) => state === "running" || state === "paused";

/**
 * @param {string} name
 * @param {string} reason Empty if the reader has chosen the node.
 */
function want(name, reason) {
  wanted = inAddress = name;
  // Back undoes only the reader's own choices.
  history[reason ? "replaceState" : "pushState"](null, "", `?node=${name}${location.hash}`);
  patch(moveNote, reason);
}

/**
 * Shows the view of the chosen node. If that has none, the page moves to the first running node and stays there: a
 * restarted node knows nothing of its own failure.
 * @param {string[]} ending Nodes that are about to stop.
 */
function chooseView(ending = []) {
  if (!cluster) return;
  const nodes = cluster.nodes.filter((node) => hasView(node) && !ending.includes(node.name));
  const node = nodes.find(({ name }) => name === wanted) ?? nodes.find(({ state }) => state === "running") ?? nodes[0];
  if (node && wanted && node.name !== wanted) {
    const exists = cluster.nodes.some(({ name }) => name === wanted);
    want(node.name, `moved here because ${exists ? `${wanted} was not running` : `there is no node ${wanted}`}`);
  }
  wanted ??= node?.name ?? null;
  if (node && node.name !== shown) followNode(`/local/nodes/${node.name}`);
  if (!node) set({ lost: true });
  shown = node?.name;
  amendLinks(withLocalViews(cluster, shown));
}

/** @param {LocalNode} node */
function nodeButton({ name, state, address }) {
  const attributes = { key: name, type: "button", class: "node", "data-node": name, title: address };
  return h(
    "button",
    { ...attributes, "aria-pressed": `${selected.has(name)}`, tabindex: name === reached ? 0 : -1 },
    h("b", { class: `sign ${isLost ? "plain" : TONES[state]}` }, name),
    " ",
    h("small", { class: state === "running" && "usual" }, isLost ? "unknown" : state.replace("_", " ")),
  );
}

/**
 * Why an action does not apply to the selected nodes. Empty if it does.
 * @param {{label: string, states?: string[]}} action
 * @param {LocalNode[]} chosen
 */
function obstacleTo({ label, states }, chosen) {
  if (chosen.length === 0) return "Select nodes first.";
  const unfit = chosen.filter(({ state }) => states && !states.includes(state));
  return unfit.length > 0 ? `${label} does not apply: ${statesOf(unfit)}.` : "";
}

/**
 * Says which actions remain if selected nodes do not run. A tooltip alone reaches neither keyboards nor phones.
 * @param {LocalNode[]} chosen
 */
function limitsOf(chosen) {
  const stopped = chosen.filter(({ state }) => state !== "running");
  if (stopped.length === 0) return "";
  const labels = ACTIONS.filter((action) => !obstacleTo(action, chosen)).map(({ label }) => label);
  return ` Only ${list(labels)} apply, because ${statesOf(stopped)}.`;
}

/**
 * @param {{path: string, label: string, hint: string}} action
 * @param {string} obstacle Empty if the action applies.
 */
function actionButton({ path, label, hint }, obstacle = "") {
  // A button that is `disabled` would lose the focus.
  const disabled = `${obstacle !== "" || isActing || isLost}`;
  const title = obstacle ? `${hint}. ${obstacle}` : hint;
  return h("button", { key: path, type: "button", "data-action": path, "aria-disabled": disabled, title }, label);
}

function draw() {
  if (!cluster) return;
  const { nodes } = cluster;
  if (!nodes.some(({ name }) => name === reached)) reached = nodes[0]?.name;
  const sides = [...new Set(nodes.map(({ side }) => side))].sort((a, b) => a - b);
  const isSplit = sides.some((side) => side !== 0);
  const chosen = nodes.filter(({ name }) => selected.has(name));
  const groups = sides.map((side, index) =>
    h(
      "div",
      { key: `side ${side}`, class: "group", role: "group", "aria-label": isSplit ? `Side ${index + 1}` : "Nodes" },
      nodes.filter((node) => node.side === side).map(nodeButton),
    ),
  );
  const buttons = ACTIONS.map((action) => actionButton(action, obstacleTo(action, chosen)));
  const { text, isError } = isLost ? NO_ANSWER : note;
  const limits = isError ? "" : limitsOf(chosen);
  const focused = document.activeElement;
  patch(
    panel,
    h("div", { class: `sides${isSplit ? " split" : ""}${nodes.length > ROOMY_MAX ? " many" : ""}` }, groups),
    h(
      "div",
      { class: "actions" },
      h("div", { class: "group" }, buttons),
      h(
        "div",
        { class: "group" },
        actionButton({ path: "heal", label: "Heal", hint: "End all partitions, cuts, packet loss and delays" }),
        actionButton({ path: "add", label: "Add node", hint: "Start one more node" }),
      ),
      h("p", { id: "local-note", class: isError && "error", "aria-live": "polite" }, text + limits),
    ),
  );
  // A node that changes its side gets a new button.
  const name = focused instanceof HTMLElement && focused.dataset.node;
  const target = name ? panel.querySelector(`[data-node="${name}"]`) : focused;
  if (target instanceof HTMLElement && target !== document.activeElement) target.focus({ preventScroll: true });
  patch(
    chooser,
    nodes.map((node) => h("option", { key: node.name, disabled: !hasView(node) }, node.name)),
  );
  if (chooser.value !== shown) chooser.value = shown;
}

/** @param {Cluster} next */
function receive(next) {
  if (isLost) {
    // This may be a new cluster at the same address.
    selected.clear();
    note = { text: HINT, isError: false };
  }
  isLost = false;
  cluster = next;
  chooseView();
  draw();
}

/** Members that joined from outside count too: they cannot be selected, so they are the other side of a partition. */
function isEverybodySelected() {
  const nodes = cluster?.nodes.filter(({ state }) => state !== "left") ?? [];
  const live = cluster?.views.members.filter(({ status }) => status === "alive" || status === "suspect") ?? [];
  return [...nodes, ...live].every(({ name }) => selected.has(name));
}

/** @param {string} path */
async function act(path) {
  const nodes = ACTIONS.some((action) => action.path === path) ? [...selected] : [];
  if (path === "partition" && isEverybodySelected()) {
    note = { text: "A partition needs two sides. Select fewer nodes.", isError: true };
    return draw();
  }
  if (ENDING.includes(path)) chooseView(nodes);
  isActing = true;
  draw();
  try {
    const request = { method: "POST", body: JSON.stringify({ nodes }), signal: AbortSignal.timeout(30_000) };
    const answer = await fetch(`/local/${path}`, request);
    const body = await answer.json();
    if (answer.ok) {
      const startsWithName = /^n\d/.test(body.message);
      note = { text: `${startsWithName ? body.message : capitalised(body.message)}.`, isError: false };
      answers += 1;
      selected.clear();
      receive(body);
    } else {
      note = { text: [body.error.message, body.error.remedy].filter(Boolean).join("; "), isError: true };
    }
  } catch {
    note = NO_ANSWER;
  }
  isActing = false;
  draw();
}

/** @param {string} name */
function toggle(name) {
  reached = name;
  if (!selected.delete(name)) selected.add(name);
  const names = selected.size > 6 ? `${selected.size} nodes` : list([...selected].sort());
  note = { text: selected.size > 0 ? `Choose what happens to ${names}.` : HINT, isError: false };
  draw();
}

function measurePanel() {
  document.documentElement.style.setProperty("--local-height", `${panel.offsetHeight}px`);
  panel.classList.toggle("tall", panel.offsetHeight > STICKY_SHARE_MAX * innerHeight);
  // The note is not measured, so that the panel does not move while the reader selects nodes.
  const isAbove = (panel.querySelector(".sides")?.offsetHeight ?? 0) <= ABOVE_VERDICT_SHARE_MAX * innerHeight;
  if (isAbove === (panel === document.body.firstElementChild)) return;
  keepingFocus(() => document.querySelector("header")?.[isAbove ? "before" : "after"](panel));
}

/**
 * The node button to which a key moves the focus. Undefined for other keys.
 * @param {HTMLElement[]} buttons
 * @param {HTMLElement} from
 * @param {string} key
 */
function buttonAfter(buttons, from, key) {
  const index = buttons.indexOf(from);
  const origin = from.getBoundingClientRect();
  /** The nearest button in the first other row of these candidates. */
  const inNextRow = (/** @type {HTMLElement[]} */ candidates) => {
    const boxes = candidates.map((button) => ({ button, box: button.getBoundingClientRect() }));
    const isLevel = (/** @type {DOMRect} */ a, /** @type {DOMRect} */ b) => Math.abs(a.y - b.y) < a.height / 2;
    const distance = (/** @type {DOMRect} */ box) => Math.abs(box.left + box.right - origin.left - origin.right);
    const others = boxes.filter(({ box }) => !isLevel(box, origin));
    const row = others.filter(({ box }) => isLevel(box, others[0].box));
    return row.sort((a, b) => distance(a.box) - distance(b.box))[0]?.button ?? from;
  };
  if (key === "ArrowDown") return inNextRow(buttons.slice(index + 1));
  if (key === "ArrowUp") return inNextRow(buttons.slice(0, index).reverse());
  const target = { ArrowRight: (index + 1) % buttons.length, ArrowLeft: index - 1, Home: 0, End: -1 }[key];
  return target === undefined ? undefined : buttons.at(target);
}

async function poll() {
  const before = answers;
  try {
    if (!document.hidden || !cluster) {
      const answer = await fetch("/local", { signal: AbortSignal.timeout(9_000), cache: "no-store" });
      const next = await answer.json();
      if (answers === before) receive(next);
    }
  } catch {
    isLost = true;
    if (!cluster) set({ lost: true });
    draw();
  }
  // Large clusters are asked less often.
  setTimeout(poll, 400 + 10 * (cluster?.nodes.length ?? 0));
}

panel.addEventListener("click", (/** @type {MouseEvent} */ { target, detail: clicks }) => {
  const button = target instanceof Element ? target.closest("button") : null;
  const { node, action } = button?.dataset ?? {};
  if (node) toggle(node);
  // The answer can arrive between the two clicks of a double click.
  else if (action && clicks <= 1 && button?.ariaDisabled !== "true") act(action);
});
panel.addEventListener("keydown", (/** @type {KeyboardEvent} */ event) => {
  const buttons = [...panel.querySelectorAll(".node")];
  const from = buttons.find((button) => button === event.target);
  const next = from && buttonAfter(buttons, from, event.key);
  if (!next || event.altKey || event.metaKey) return;
  event.preventDefault();
  reached = next.dataset.node;
  next.focus();
  draw();
});
new ResizeObserver(measurePanel).observe(panel);
addEventListener("resize", measurePanel);
chooser.addEventListener("change", () => {
  want(chooser.value, "");
  chooseView();
});
addEventListener("popstate", () => {
  if (addressedNode() === inAddress) return;
  wanted = inAddress = addressedNode();
  patch(moveNote);
  chooseView();
  draw();
});
document.body.prepend(panel);
$("observer")?.after(h("label", { id: "chooser" }, "seen from ", chooser, " ", moveNote));
poll();
