// The list of members, trouble on top.

import { $, h, patch } from "./dom.js";
import { state } from "./store.js";
import { STATUS, conditionsOf, count, memberLink, servingOf, since, statusOf } from "./words.js";

/** At most this many rows are drawn. The filter finds the others. */
const ROWS_MAX = 200;

/** This many of the latest failures come before the live members, and the others last. */
const FAILURES_ON_TOP = 20;

const STEPS = { ArrowDown: 1, ArrowUp: -1 };

const RANK = ["failed", "suspect", "strained", "alive", "left"];

const tagsOf = ({ tags }) => Object.entries(tags).map(([key, value]) => `${key}=${value}`);

/** The words that `headcount members --status` takes, and their statuses. */
const STATUS_BY_WORD = new Map(Object.entries(STATUS).flatMap(([status, word]) => [[status, status], [word, status]]));

/** A word of the filter. As in a shell, blanks between quotes do not end it. `not serving` is one word too. */
const WORD = /(?:not\s+(?=s))?(?:"[^"]*"|'[^']*'|\S)+/gi;

const unquoted = (word) => word.replace(/(["'])(.*?)\1/g, "$2");

/** Whether a word of the filter that is no status matches a member. */
function matchesWord(member, typed) {
  if (typed.includes("=")) return tagsOf(member).some((tag) => tag === typed || tag === unquoted(typed));
  const word = unquoted(typed).toLowerCase();
  if (word === "serving") return servingOf(member) === "serving" && !member.recovering;
  // Only the start of a state counts, because "unreachable" contains its opposite.
  const states = [member.status, statusOf(member), servingOf(member).replace(" ", "_")];
  states.push(...member.words.conditions.flatMap((condition) => condition.toLowerCase().split(" ")));
  const texts = [member.name, member.zone, member.address, ...tagsOf(member)];
  return states.some((it) => it.startsWith(word)) || texts.some((it) => it.toLowerCase().includes(word));
}

/** The test for a filter. As in `headcount members`, a member needs one of the statuses, and all of the tags. */
function matcher(filter) {
  const words = (filter.match(WORD) ?? []).map((word) => word.replace(/^not\s+/i, "not_"));
  const statuses = words.flatMap((word) => STATUS_BY_WORD.get(word.toLowerCase()) ?? []);
  const others = words.filter((word) => !STATUS_BY_WORD.has(word.toLowerCase()));
  const hasStatus = ({ status }) => statuses.length === 0 || statuses.includes(status);
  // The value of a tag can contain blanks.
  return (member) =>
    tagsOf(member).includes(filter) || (hasStatus(member) && others.every((word) => matchesWord(member, word)));
}

/** A name in lower case and without leading zeros, so that `n5` means `n05`, as at the prompt of a local cluster. */
const normalized = (/** @type {string} */ name) => name.toLowerCase().replace(/(?<!\d)0+(?=\d)/g, "");

/** The columns: title, class and content. */
const COLUMNS = [
  ["Name", "name", ({ name }) => [memberLink(name), name === state.view.node && h("small", null, " this node")]],
  [
    "Status",
    "status",
    (member) => [
      h("b", { class: `sign ${member.words.look}` }, statusOf(member)),
      conditionsOf(member).map((condition) => h("small", null, ` ${condition}`)),
      // A narrow list has no column for the serving state.
      member.serving !== "serving" && servingOf(member) && h("small", { class: "narrow" }, ` ${servingOf(member)}`),
    ],
  ],
  // The view tells since when a member is alive, but not since when it is unreachable.
  ["For", "since", (member) => (member.words.unreachable ? "" : since(member))],
  ["Zone", "zone", ({ zone }) => zone],
  ["Serving", "serving", servingOf],
  ["Address", "address", ({ address }) => address],
  ["Tags", "tags", (member) => tagsOf(member).join(" ")],
];

/** The table, and a note about members that it lacks. */
export function memberList() {
  const { view, filter } = state;
  const matches = matcher(filter);
  const named =
    view.members.find(({ name }) => name === filter) ??
    view.members.find(({ name }) => normalized(name) === normalized(filter));
  const found = view.members.filter((member) => member === named || matches(member));
  const age = (member) => (["failed", "left"].includes(member.words.look) ? member.since_s : 0);
  found.sort((a, b) => age(a) - age(b));
  const older = new Set(found.filter((member) => member.words.look === "failed").slice(FAILURES_ON_TOP));
  const rank = (member) => (older.has(member) ? RANK.length : RANK.indexOf(member.words.look));
  // Enter opens the first row.
  const shown = found.sort((a, b) => (b === named) - (a === named) || rank(a) - rank(b)).slice(0, ROWS_MAX);
  const used = {
    zone: view.members.some(({ zone }) => zone),
    tags: view.members.some(({ tags }) => Object.keys(tags).length),
  };
  const columns = COLUMNS.filter(([, kind]) => used[kind] ?? true);
  const row = (member) => {
    const { name, serving } = member;
    const cells = columns.map(([, kind, content]) =>
      kind === "name"
        ? h("th", { scope: "row" }, content(member))
        : h("td", { class: kind === "serving" ? `serving ${serving}` : kind }, content(member)),
    );
    return h("tr", { key: name, "aria-current": name === state.selected && "true" }, cells);
  };
  const titles = columns.map(([title, kind]) => h("th", { scope: "col", class: kind }, title));
  const hidden = found.length - shown.length;
  const note =
    found.length === 0
      ? `No member matches “${filter}”.`
      : hidden > 0 && `${count(hidden, "more member")}: use the filter.`;
  return [[h("thead", null, h("tr", null, titles)), h("tbody", null, shown.map(row))], note];
}

/** The arrow keys move between the filter and the members that it finds. Enter in the filter opens the first one. */
export function listenToListKeys() {
  $("members").addEventListener("keydown", (event) => {
    if (event.key !== "Enter" && !STEPS[event.key]) return;
    // The page draws the latest letter only in the next frame.
    patch($("list"), memberList()[0]);
    const stops = [$("filter"), ...$("list").querySelectorAll("tbody a")];
    const index = stops.indexOf(event.target);
    if (index < 0 || (event.key === "Enter" && index > 0)) return;
    event.preventDefault();
    if (event.key === "Enter") stops[1]?.click();
    else stops[index + STEPS[event.key]]?.focus();
  });
}
