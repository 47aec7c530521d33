// How one update spreads: a ring of the nodes with the message that informed each, and the curve of how many know.

import { h, patch, s } from "../../../agent/page/dom.js";
import { count } from "../../../agent/page/words.js";
import { player } from "./player.js";

/**
 * Nodes are indices into the labels of the run, and times are microseconds since its start.
 * @typedef {{node: number, at_us: number, from: number | null, route: keyof typeof ROUTES}} Arrival
 * @typedef {{kind: keyof typeof KINDS, member: string, node: number, at_us: number, audience: number[],
 *   arrivals: Arrival[]}} Update `audience` has the nodes that ran at `at_us`. `arrivals` is in order of time.
 */

const KINDS = { crash: "crashes", leave: "leaves", join: "joins", silence: "is declared down", tags: "changes its tags" };
const ROUTES = { observation: "own observation", gossip: "gossip", ping: "ping", exchange: "table exchange" };

const RADIUS = 160;
/** Up to this many nodes have labels. Larger rings label every tenth, hundredth, ... node. */
const LABELS_MAX = 64;
/** In larger rings, the labels point outwards. */
const UPRIGHT_MAX = 24;
/** The area of the curve. */
const PLOT = { left: 44, right: 325, top: 12, bottom: 190 };
const PLAY_MS = 6_000;

/** `1.25 ms`, `412 ms`, `5.02 s`. */
const span = (/** @type {number} */ us) =>
  us < 999_500 ? `${Number((us / 1e3).toPrecision(3))} ms` : `${Number((us / 1e6).toPrecision(3))} s`;

const moment = (/** @type {number} */ us) => `${(us / 1e6).toFixed(6)} s`;

/** What an arrival says in words. */
const told = (/** @type {Arrival} */ { node, from, route }, /** @type {string[]} */ labels) =>
  `${labels[node]} learns it${from == null ? "" : ` from ${labels[from]}`} by ${ROUTES[route]}`;

/** The ring after the first `shown` arrivals. */
function ring(/** @type {Update} */ update, /** @type {number} */ shown, /** @type {string[]} */ labels) {
  const arrivals = update.arrivals.slice(0, shown);
  const angle = (/** @type {number} */ node) => (2 * Math.PI * node) / labels.length - Math.PI / 2;
  const point = (/** @type {number} */ node, /** @type {number} */ radius) =>
    [Math.cos(angle(node)), Math.sin(angle(node))].map((x) => Number((x * radius).toFixed(1)));
  const size = Math.max(1.2, Math.min(11, (2.4 * RADIUS) / labels.length));
  const width = Math.max(0.35, Math.min(2, size / 4.5));
  const line = (/** @type {Arrival} */ { node, from, route }, /** @type {number} */ index) => {
    if (from == null) return null;
    const [start, end] = [point(from, RADIUS - size), point(node, RADIUS - size - 1)];
    const bend = start.map((x, axis) => ((x + end[axis]) * 0.22).toFixed(1));
    const isLatest = index === shown - 1 && shown < update.arrivals.length;
    const attributes = {
      class: `message ${route}`,
      d: `M${start}Q${bend} ${end}`,
      "stroke-width": isLatest ? 3 : width,
    };
    return s("path", { ...attributes, "marker-end": `url(#${route})` });
  };
  const [informed, audience] = [new Map(arrivals.map((arrival) => [arrival.node, arrival])), new Set(update.audience)];
  const labelEvery = 10 ** Math.max(0, Math.ceil(Math.log10(labels.length / LABELS_MAX)));
  const mark = (/** @type {string} */ name, /** @type {number} */ node) => {
    const [arrival, isSubject] = [informed.get(node), node === update.node];
    const look = isSubject
      ? "subject"
      : arrival
        ? `informed ${arrival.route}`
        : audience.has(node)
          ? "waiting"
          : "absent";
    const isUpright = labels.length <= UPRIGHT_MAX;
    const [[cx, cy], [x, y]] = [point(node, RADIUS), point(node, RADIUS + Math.max(size, 4) + (isUpright ? 15 : 5))];
    const isLeft = Math.cos(angle(node)) < -0.01;
    const turn = `rotate(${((angle(node) * 180) / Math.PI + (isLeft ? 180 : 0)).toFixed(1)} ${x} ${y})`;
    const isCrowded = labelEvery > 1 && Math.cos(angle(node) - angle(update.node)) > Math.cos((2 * Math.PI) / LABELS_MAX);
    return s(
      "g",
      { class: `node ${look}` },
      s("title", null, arrival ? `${moment(arrival.at_us)}: ${told(arrival, labels)}` : name),
      s("circle", { cx, cy, r: isSubject || arrival?.from === null ? Math.max(size, 4) : size }),
      (isSubject || (node % labelEvery === 0 && !isCrowded)) &&
        s(
          "text",
          { x, y, transform: !isUpright && turn, "text-anchor": isUpright ? "middle" : isLeft ? "end" : "start" },
          name,
        ),
    );
  };
  const arrow = (/** @type {string} */ route) =>
    s(
      "marker",
      {
        id: route,
        class: route,
        viewBox: "0 0 6 6",
        refX: 5,
        refY: 3,
        markerWidth: 4.5,
        markerHeight: 4.5,
        orient: "auto",
      },
      s("path", { d: "M0 0L6 3L0 6z" }),
    );
  const label = "The nodes on a ring. The list below has the same messages.";
  return s(
    "svg",
    { class: "ring", viewBox: "-212 -212 424 424", role: "img", "aria-label": label },
    s("defs", null, Object.keys(ROUTES).map(arrow)),
    s("g", null, arrivals.map(line)),
    s("g", null, labels.map(mark)),
  );
}

/** How many nodes know, over the time since the first one did. Most learn in a burst, so the time is logarithmic. */
function curve(/** @type {Update} */ { arrivals, audience }, /** @type {number} */ shown) {
  const { left, right, top, bottom } = PLOT;
  const after = arrivals.map(({ at_us }) => at_us - arrivals[0].at_us);
  const end = 10 ** Math.ceil(Math.log10(Math.max(100, after.at(-1) ?? 0)));
  // The scale is about linear below this time, so a spread of milliseconds fills the plot as one of seconds does.
  const unit = Math.min(1_000, end / 10);
  const x = (/** @type {number} */ us) =>
    (left + ((right - left) * Math.log1p(us / unit)) / Math.log1p(end / unit)).toFixed(1);
  const y = (/** @type {number} */ nodes) => (bottom - ((bottom - top) * nodes) / audience.length).toFixed(1);
  const steps = (/** @type {number[]} */ times) =>
    `M${left} ${bottom}${times.map((us, index) => `H${x(us)}V${y(index + 1)}`).join("")}`;
  const times = [0];
  for (let us = end > 1e6 ? 10_000 : unit; us <= end; us *= 10) times.push(us);
  if (end <= 10_000) times.push(3 * unit);
  const timeTick = (/** @type {number} */ us) => [
    s("path", { class: "grid", d: `M${x(us)} ${top}V${bottom}` }),
    s("text", { x: x(us), y: bottom + 14, "text-anchor": "middle" }, us ? span(us) : "0"),
  ];
  const nodeTick = (/** @type {number} */ nodes) => [
    s("path", { class: "grid", d: `M${left} ${y(nodes)}H${right}` }),
    s("text", { x: left - 6, y: y(nodes), "text-anchor": "end" }, `${nodes}`),
  ];
  return s(
    "svg",
    { class: "curve", viewBox: "0 0 350 230", role: "img", "aria-label": "Nodes that know, over time" },
    times.map(timeTick),
    [...new Set([0, Math.round(audience.length / 2), audience.length])].map(nodeTick),
    s("path", { class: "later", d: `${steps(after)}H${right}` }),
    s("path", { class: "known", d: steps(after.slice(0, shown)) }),
    shown > 0 && s("circle", { cx: x(after[shown - 1]), cy: y(shown), r: 4 }),
    s(
      "text",
      { x: (left + right) / 2, y: bottom + 32, "text-anchor": "middle" },
      "time since the first node knew (log scale)",
    ),
    s(
      "text",
      { transform: `translate(7 ${(top + bottom) / 2}) rotate(-90)`, "text-anchor": "middle" },
      "nodes that know",
    ),
  );
}

/** The whole update in a few sentences. */
function story(/** @type {Update} */ { member, kind, at_us, arrivals, audience }, /** @type {string[]} */ labels) {
  const [first, last] = [arrivals[0], arrivals[arrivals.length - 1]];
  const begin =
    kind === "silence"
      ? `${member} runs, but ${labels[first.node]} declares it down at ${at_us / 1e6} s.`
      : `${member} ${KINDS[kind]} at ${at_us / 1e6} s. ${labels[first.node]} knows ${span(first.at_us - at_us)} later.`;
  const rest = arrivals.length > 1 ? ` The last node learns it ${span(last.at_us - first.at_us)} after the first.` : "";
  const missed = audience.length - arrivals.length;
  return begin + rest + (missed > 0 ? ` The news never reaches ${count(missed, "node")}.` : "");
}

function list(/** @type {Update} */ { arrivals }, /** @type {string[]} */ labels) {
  const row = (/** @type {Arrival} */ { node, at_us, from, route }) =>
    h(
      "tr",
      null,
      [moment(at_us), labels[node], from == null ? "" : labels[from], ROUTES[route]].map((text) => h("td", null, text)),
    );
  const titles = ["Time", "Node", "From", "By"].map((title) => h("th", { scope: "col" }, title));
  return h("table", null, h("thead", null, h("tr", null, titles)), h("tbody", null, arrivals.map(row)));
}

/** The section with its controls. */
export function spread(/** @type {Update[]} */ updates, /** @type {string[]} */ labels) {
  if (updates.length === 0) return h("p", { class: "note" }, "No member joined, failed, left or changed its tags in this run.");
  // The joins that form a cluster are less interesting than what happens to it later.
  let chosen = updates.find(({ at_us }) => at_us > 0) ?? updates[0];
  const [choices, summary, picture] = [h("div", { class: "choices" }), h("p"), h("div", { class: "picture" })];
  const [known, latest] = [h("output", { "aria-live": "off" }), h("p", { class: "note latest" })];
  const rows = h("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": "Messages" });
  const { slider, button, jump } = player("Nodes that know", show, () =>
    Math.min(PLAY_MS, 600 * chosen.arrivals.length),
  );

  function show(/** @type {number} */ shown) {
    const arrivals = chosen.arrivals.slice(0, shown);
    const key = (/** @type {[string, string]} */ [route, words]) =>
      h(
        "li",
        { class: route },
        h("i"),
        h("b", null, `${arrivals.filter((it) => it.route === route).length}`),
        ` by ${words}`,
      );
    const legend = h(
      "ul",
      { class: "routes" },
      Object.entries(ROUTES).map(key),
      h("li", { class: "waiting" }, h("i"), h("b", null, `${chosen.audience.length - shown}`), " not informed"),
      h("li", { class: "subject" }, h("i"), h("b", null, chosen.member), ` ${KINDS[chosen.kind]}`),
    );
    const last = arrivals.at(-1);
    patch(known, `${shown} of ${chosen.audience.length} know`);
    patch(latest, last ? `${moment(last.at_us)}: ${told(last, labels)}` : "No node knows yet.");
    patch(picture, ring(chosen, shown, labels), h("div", null, curve(chosen, shown), legend));
  }

  function choose(/** @type {Update} */ update) {
    chosen = update;
    for (const [index, choice] of [...choices.children].entries()) choice.ariaPressed = `${updates[index] === update}`;
    patch(summary, story(update, labels));
    rows.replaceChildren(list(update, labels));
    slider.max = `${update.arrivals.length}`;
    jump(update.arrivals.length);
  }

  for (const update of updates) {
    const text = `${update.member} ${KINDS[update.kind]} at ${Number((update.at_us / 1e6).toFixed(3))} s`;
    choices.appendChild(h("button", { type: "button" }, text)).addEventListener("click", () => choose(update));
  }
  choose(chosen);
  const controls = h("div", { class: "controls" }, button, slider, known);
  const details = h("details", null, h("summary", null, "Who learned it when"), rows);
  return h(
    "section",
    { class: "spread", "aria-label": "How an update spreads" },
    choices,
    summary,
    picture,
    controls,
    latest,
    details,
  );
}
