// The members as a ring, with the links of the selected one.

import { $, h, s } from "./dom.js";
import { clipped, short } from "./names.js";
import { contactsOf, state } from "./store.js";
import { STATUS, memberAddress, milliseconds } from "./words.js";
import { zones } from "./zones.js";

const RADIUS = 128;
/** Up to this many members have labels beside their dots. */
const LABELS_MAX = 24;
/** Up to this many have labels that point outwards. In larger rings, members are ticks. */
const TURNED_MAX = 72;
/** Larger clusters are summed up by zone. */
const RING_MAX = 360;
/** Labels of a ring of ticks need this angle between them. */
const LABEL_ANGLE = 0.14;

const SIGNS = { suspect: "?", strained: "!", failed: "×", left: "–" };

/** Name of the member that the tab key reaches. The arrow keys move on from there. */
let reached = null;

/** A point at this angle and distance from the centre. */
const point = (angle, radius) => [Math.cos(angle) * radius, Math.sin(angle) * radius].map((x) => +x.toFixed(1));

/** The angle of each member, and the angle between neighbours. Zones lie together, with gaps between them. */
function angles(members) {
  const zones = new Set(members.map(({ zone }) => zone)).size;
  const gap = zones > 1 ? Math.max(1, members.length / 60) : 0;
  const step = (2 * Math.PI) / (members.length + gap * zones);
  let slot = 0;
  const at = members.map(({ name, zone }, index) => {
    if (index > 0 && zone !== members[index - 1].zone) slot += gap;
    return [name, step * slot++ - Math.PI / 2];
  });
  return [new Map(at), step];
}

/** The class of a link: how much of its traffic gets lost. */
export const quality = ({ loss }) => (loss >= 0.2 ? "poor" : loss >= 0.02 ? "fair" : "good");

function line(from, to, link) {
  const [start, end] = [point(from, RADIUS), point(to, RADIUS)];
  const bend = start.map((x, axis) => ((x + end[axis]) * 0.3).toFixed(1));
  return s("path", { class: `link ${quality(link)}`, d: `M${start}Q${bend} ${end}` });
}

const roundTrip = (link) => link && (link.latency_ms == null ? "no ack" : `${milliseconds(link.latency_ms)} ms`);

/** The name beside a dot, with the round trip if there is one. */
function label({ name }, angle, distance, link) {
  const left = Math.cos(angle) < -0.01;
  const middle = Math.abs(Math.cos(angle)) < 0.2;
  const [x, y] = point(angle, distance + (middle ? 5 : 0));
  const figure = roundTrip(link);
  const above = middle && Math.sin(angle) < 0;
  const lift = figure ? (above ? 12 : 6) : 0;
  return s(
    "text",
    { class: "label", x, y: y - lift, "text-anchor": middle ? "middle" : left ? "end" : "start" },
    short(name),
    figure && [" ", s("tspan", { class: "figure", x, dy: "1.2em" }, figure)],
  );
}

/** The name along the radius. */
function turnedLabel({ name }, angle, distance) {
  const [x, y] = point(angle, distance);
  const left = Math.cos(angle) < -0.01;
  const degrees = (angle * 180) / Math.PI + (left ? 180 : 0);
  const turn = `rotate(${degrees.toFixed(1)} ${x} ${y})`;
  return s("text", { class: "label", x, y, "text-anchor": left ? "end" : "start", transform: turn }, short(name));
}

function dot(member, angle, distance, radius) {
  const [cx, cy] = point(angle, distance);
  const sign = SIGNS[member.words.look];
  return [
    s("circle", { class: "halo", cx, cy, r: radius + 5 }),
    s("circle", { class: "dot", cx, cy, r: radius }),
    sign && s("text", { class: "mark", x: cx, y: cy, "font-size": (radius * 1.4).toFixed(1) }, sign),
  ];
}

/** What is drawn for each member. */
function marks(members, at, step, links) {
  const radius = Math.min(13, step * RADIUS * 0.42);
  let labelled = -Infinity;
  return (member) => {
    const angle = at.get(member.name);
    if (members.length <= LABELS_MAX) {
      return [
        dot(member, angle, RADIUS, radius),
        label(member, angle, RADIUS + radius + 10, links.get(member.name)),
      ];
    }
    if (members.length <= TURNED_MAX) {
      return [dot(member, angle, RADIUS, radius), turnedLabel(member, angle, RADIUS + radius + 7)];
    }
    const [[x1, y1], [x2, y2]] = [point(angle, RADIUS - 9), point(angle, RADIUS + 9)];
    const tick = s("line", { class: "tick", x1, y1, x2, y2, "stroke-width": (step * RADIUS * 0.6).toFixed(1) });
    const selected = member.name === state.selected;
    const plain = ["alive", "left"].includes(member.words.look) && !selected;
    if (plain || (angle - labelled < LABEL_ANGLE && !selected)) return [tick, s("title", null, member.name)];
    labelled = angle;
    return [tick, dot(member, angle, RADIUS + 19, 7), turnedLabel(member, angle, RADIUS + 32)];
  };
}

function zoneLabels(members, at) {
  const groups = Map.groupBy(members, ({ zone }) => zone);
  if (groups.size < 2 || groups.size > 12) return null;
  return [...groups].map(([zone, inside]) => {
    const [first, last] = [at.get(inside[0].name), at.get(inside.at(-1).name)];
    const [x, y] = point((first + last) / 2, RADIUS - 46);
    const [from, to] = [point(first, RADIUS - 22), point(last, RADIUS - 22)];
    const large = last - first > Math.PI ? 1 : 0;
    return [
      s("path", { class: "guide", d: `M${from}A${RADIUS - 22} ${RADIUS - 22} 0 ${large} 1 ${to}` }),
      s("text", { class: "zone", x, y }, clipped(zone || "no zone")),
    ];
  });
}

function centre() {
  const { all, up } = state.view.counts;
  return s(
    "g",
    { class: "centre" },
    s("text", { class: "total", y: -8 }, up),
    s("text", { class: "words", y: 24 }, up === all ? "up" : `of ${all} up`),
  );
}

/** The ring, or a summary of a large cluster. */
export function ring() {
  const { view, selected } = state;
  const { members } = view;
  if (members.length > RING_MAX) return zones(members);
  const [at, step] = angles(members);
  if (!at.has(reached)) reached = members.find((member) => member.status === "failed")?.name ?? members[0]?.name;
  const links = new Map(at.has(selected) ? contactsOf(selected) : []);
  const ends = [...links].filter(([name]) => at.has(name) && name !== selected);
  const draw = marks(members, at, step, links);
  const mark = (member) => {
    const { name, status } = member;
    const classes = [member.words.look, name === selected && "selected", name === view.node && "own"];
    // Speech input finds a link by its visible text, so the label must begin with that.
    const visible = [name, roundTrip(links.get(name))].filter(Boolean).join(", ");
    const attributes = {
      key: name,
      class: classes.filter(Boolean).join(" "),
      href: memberAddress(name),
      tabindex: name === reached ? 0 : -1,
      "aria-label": [`${visible}: ${STATUS[status]}`, ...member.words.conditions].join(", "),
    };
    return s("a", attributes, draw(member));
  };
  // Names that point outwards need room above and below.
  const height = members.length <= LABELS_MAX ? 330 : 420;
  return [
    s(
      "svg",
      {
        viewBox: `-215 ${-height / 2} 430 ${height}`,
        role: "group",
        "aria-label": "Members. The arrow keys move between them.",
      },
      members.length <= TURNED_MAX && s("circle", { class: "guide", r: RADIUS }),
      s(
        "g",
        null,
        ends.map(([name, link]) => line(at.get(selected), at.get(name), link)),
      ),
      ends.length === 0 && [zoneLabels(members, at), centre()],
      members.map(mark),
    ),
    ends.length > 0 &&
      h(
        "p",
        { class: "note" },
        `Round trips that ${selected} measures. Dashed: 2 % or more are lost. Dotted: 20 %.`,
      ),
  ];
}

const STEPS = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };

/** Moves the focus around the ring. */
export function listenToKeys() {
  $("ring-body").addEventListener("keydown", (event) => {
    const marks = [...$("ring-body").querySelectorAll("svg a")];
    const index = marks.indexOf(document.activeElement);
    const step = STEPS[event.key];
    if (index < 0 || !step) return;
    event.preventDefault();
    const next = marks.at((index + step) % marks.length);
    marks[index].setAttribute("tabindex", -1);
    next.setAttribute("tabindex", 0);
    next.focus();
    reached = next.dataset.key;
  });
}
