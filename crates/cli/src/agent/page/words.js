// How the page writes times, numbers and names. The agent words the verdict and the state of each member.

import { h } from "./dom.js";
import { state } from "./store.js";

/** Statuses as operators name them. */
export const STATUS = { alive: "up", suspect: "suspect", failed: "down", left: "left" };

/** The status of a member in a word. */
export const statusOf = ({ status, words }) => (words.unreachable ? "unreachable" : STATUS[status]);

/** The conditions of a member that `statusOf` does not tell. */
export const conditionsOf = (member) => member.words.conditions.filter((it) => it !== statusOf(member));

/** The tone and the text of what one member says of another. */
export function lookOfLink({ status, unreachable }) {
  if (unreachable) return { tone: "strained", text: "unreachable" };
  return status ? { tone: status, text: STATUS[status] ?? status } : { tone: "none", text: "unknown" };
}

/** The serving state of a member. What it last said counts only while it is live and can be reached. */
export function servingOf({ status, serving, unreachable, words }) {
  if (status !== "alive" && status !== "suspect") return "";
  return unreachable || words.unreachable ? "unknown" : serving.replace("_", " ");
}

const UNITS = [
  [86_400, "d"],
  [3_600, "h"],
  [60, "min"],
  [1, "s"],
];

/** A duration in its largest unit, such as `5 min`. */
export function duration(seconds) {
  const [size, unit] = UNITS.find(([size]) => seconds >= 2 * size) ?? UNITS.at(-1);
  return `${Math.max(0, Math.floor(seconds / size))} ${unit}`;
}

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const calendar = new Intl.DateTimeFormat("en-GB", {
  day: "numeric",
  month: "short",
  hour: "2-digit",
  minute: "2-digit",
});

/** A local time, with its date if that is not today. */
export function time(at) {
  const date = new Date(at);
  const today = date.toDateString() === new Date().toDateString();
  return h("time", { datetime: date.toISOString() }, (today ? clock : calendar).format(date).replace(",", ""));
}

/** `1 member`, `2 members`. */
export const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

/** `a, b and c`. */
export const list = (names) => new Intl.ListFormat("en-GB").format(names);

/** A round trip with two digits that matter. */
export const milliseconds = (ms) => `${ms < 10 ? ms.toPrecision(2) : Math.round(ms)}`;

/** A share as a percentage. Only a share of zero is shown as zero. */
export const percent = (share) => (share > 0 && share < 0.01 ? "<1" : `${Math.round(share * 100)}`);

const HASH = "#member=";

/** The address of the page that opens the drawer of a member. */
export const memberAddress = (name) => `${HASH}${encodeURIComponent(name)}`;

/** The member that the address of the page names, or null. */
export function addressed() {
  const { hash } = location;
  if (!hash.startsWith(HASH)) return null;
  try {
    return decodeURIComponent(hash.slice(HASH.length));
  } catch {
    return null; // Somebody typed a broken address.
  }
}

/** A link that opens the drawer of a member. */
export const memberLink = (name, text = name) =>
  h("a", { class: "member", href: memberAddress(name), title: text !== name && name }, text);

/** `a, b and c` as links. */
export function memberLinks(names) {
  const last = names.length - 1;
  return names.map((name, index) => [index > 0 && (index === last ? " and " : ", "), memberLink(name)]);
}

export const capitalised = (text) => `${text[0].toUpperCase()}${text.slice(1)}`;

/** Text with a capital letter, unless it begins with the name of a member: names are case-sensitive. */
function opening(text) {
  const word = text.split(" ", 1)[0].replace(/('s|[,:;])$/, "");
  const isName = state.view?.members.some(({ name }) => name === word);
  return isName || state.view?.problems.some(({ about }) => about === word) ? text : capitalised(text);
}

/** Text as a sentence, whose commands in backquotes become code. */
export function sentence(text) {
  const parts = `${opening(text)}${text.endsWith(".") ? "" : "."}`.split("`");
  return parts.map((part, index) => (index % 2 ? h("code", null, part) : part));
}

/** How long a member has had its status. The page keeps the text up to date. */
export function since({ start }) {
  return h(
    "time",
    { datetime: new Date(start).toISOString(), "data-since": start },
    duration((state.now - start) / 1_000),
  );
}
