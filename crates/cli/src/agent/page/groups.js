// Who sees whom, with equal rows and equal columns in groups. The web UI and the replay of `headcount sim plot` use it.

import { h } from "./dom.js";
import { short } from "./names.js";
import { count, memberLink } from "./words.js";

/**
 * @typedef {{tone: string, text: string}} Look What a cell shows. Equal looks have equal texts.
 * @typedef {{names: string[], noun: string, step?: number}} Axis With `step`, only every step-th node is named.
 * @typedef {{rows: Axis, columns: Axis, look: (row: number, column: number) => Look}} Grid
 * @typedef {{indices: number[], kinds: number[]}} Group `kinds` has one index for each different row or column in it.
 */

/** The tones of cells, the most urgent first. */
const TONES = ["failed", "suspect", "strained", "none", "alive", "left"];
/** Further groups are merged into the last one. */
const GROUPS_MAX = { rows: 7, columns: 6 };
/** A click takes this many members out of their group. */
const OPENED_PER_CLICK = 32;
const RANGES_MAX = 3;
/** With more columns, their titles are turned. */
const UPRIGHT_MAX = 8;

/** The names that the reader has taken out of their groups. */
const opened = { rows: new Set(), columns: new Set() };

/** `n0-n4, n7 and 3 more`, of sorted names. Numbers that differ by `step` count as consecutive. */
export function ranges(/** @type {string[]} */ names, step = 1) {
  const parts = (/** @type {string} */ name) => /^(.*?)(\d*)$/s.exec(name) ?? [];
  /** @type {string[][]} */
  const runs = [];
  for (const name of names) {
    const [[, stem, number], [, lastStem, last]] = [parts(name), parts(runs.at(-1)?.at(-1) ?? "")];
    if (number && last && stem === lastStem && Number(number) === Number(last) + step) runs.at(-1)?.push(name);
    else runs.push([name]);
  }
  const joined = (/** @type {string[]} */ run) =>
    run.length > 2 ? `${run[0]}${run[0].includes("-") ? " to " : "-"}${run.at(-1)}` : run.join(", ");
  const more = runs.slice(RANGES_MAX).flat().length;
  return runs.slice(0, RANGES_MAX).map(joined).join(", ") + (more > 0 ? ` and ${more} more` : "");
}

/** The indices of equal keys. */
function equal(/** @type {string[]} */ keys) {
  /** @type {Map<string, number[]>} */
  const groups = new Map(keys.map((key) => [key, []]));
  for (const [index, key] of keys.entries()) groups.get(key)?.push(index);
  return [...groups.values()];
}

/**
 * Limits the number of groups, and puts each opened name before the rest of its group.
 * @param {"rows" | "columns"} axis
 * @param {string[]} names
 * @param {number[][]} sets The indices of equal rows or columns, in the order in which they are shown.
 * @returns {Group[]}
 */
function arrange(axis, names, sets) {
  const last = GROUPS_MAX[axis] - 1;
  const merged =
    sets.length > last ? [...sets.slice(0, last).map((set) => [set]), sets.slice(last)] : sets.map((set) => [set]);
  const isOpen = (/** @type {number} */ index) => opened[axis].has(names[index]);
  return merged.flatMap((parts) => {
    const rest = parts.map((set) => set.filter((index) => !isOpen(index))).filter((set) => set.length > 0);
    const singles = parts
      .flat()
      .filter(isOpen)
      .sort((a, b) => a - b);
    const group = { indices: rest.flat().sort((a, b) => a - b), kinds: rest.map(([first]) => first) };
    return [...singles.map((index) => ({ indices: [index], kinds: [index] })), ...(rest.length > 0 ? [group] : [])];
  });
}

const urgency = (/** @type {Look} */ { tone }) => TONES.indexOf(tone);

/** The cell of several looks shows the most urgent one. */
function cell(/** @type {Look[]} */ looks) {
  const { tone, text } = looks.reduce((worst, look) => (urgency(look) < urgency(worst) ? look : worst));
  const words = looks.every((look) => look.text === text) ? text : `some ${text}`;
  return h("td", { class: tone }, h("span", { class: tone === "none" ? "note" : `sign ${tone}` }, words));
}

/**
 * @param {"rows" | "columns"} axis
 * @param {Axis} of
 * @param {Group} group
 */
function title(axis, { names, noun, step }, { indices }) {
  const [scope, all] = [axis === "rows" ? "row" : "col", indices.map((index) => names[index])];
  if (all.length === 1) return h("th", { scope }, memberLink(all[0], short(all[0])));
  const attributes = {
    type: "button",
    "data-axis": axis,
    "data-names": JSON.stringify(all.slice(0, OPENED_PER_CLICK)),
  };
  const label = [h("b", null, ranges(all.map(short), step)), " ", h("small", null, count(all.length, noun))];
  return h("th", { scope }, h("button", { ...attributes, title: "Open this group" }, label));
}

/**
 * Puts the columns in the order of the rows, so that the diagonal shows how each side sees itself. The least urgent
 * columns stay last if they will be merged.
 * @param {number[][]} sets The indices of equal columns, the most urgent first.
 * @param {number[]} own For each row, the column of its first node.
 */
function alongRows(sets, own) {
  if (own.length < 2) return sets;
  const place = (/** @type {number[]} */ set) => {
    const row = own.findIndex((column) => set.includes(column));
    return row < 0 ? own.length : row;
  };
  const unmerged = sets.length > GROUPS_MAX.columns ? GROUPS_MAX.columns - 1 : sets.length;
  return [...sets.slice(0, unmerged).sort((a, b) => place(a) - place(b)), ...sets.slice(unmerged)];
}

/** The table. The most widely held view is the first row. */
export function groupedTable(/** @type {Grid} */ { rows, columns, look }) {
  if (rows.names.length === 0) return h("p", { class: "note" }, "No node has a view.");
  const texts = rows.names.map((_, row) => columns.names.map((_, column) => look(row, column).text));
  const views = equal(texts.map((row) => row.join("|"))).sort((a, b) => b.length - a.length);
  const worst = (/** @type {number[]} */ [column]) => Math.min(...views.map(([row]) => urgency(look(row, column))));
  const members = equal(columns.names.map((_, column) => views.map(([row]) => texts[row][column]).join("|")))
    .map((set) => ({ set, urgency: worst(set) }))
    .sort((a, b) => a.urgency - b.urgency)
    .map(({ set }) => set);
  const own = views.map(([row]) => columns.names.indexOf(rows.names[row]));
  const across = arrange("columns", columns.names, alongRows(members, own));
  const line = (/** @type {Group} */ group) =>
    h(
      "tr",
      null,
      title("rows", rows, group),
      across.map(({ kinds }) => cell(group.kinds.flatMap((row) => kinds.map((column) => look(row, column))))),
    );
  const isOpen = opened.rows.size + opened.columns.size > 0;
  const corner = [
    h("small", null, "Seen by"),
    isOpen && h("button", { type: "button", "data-close": true }, "Close groups"),
  ];
  const head = h(
    "tr",
    null,
    h("th", { scope: "col" }, corner),
    across.map((group) => title("columns", columns, group)),
  );
  const body = arrange("rows", rows.names, views).map(line);
  const style = `groups${across.length > UPRIGHT_MAX ? " turned" : ""}`;
  return h("table", { class: style }, h("thead", null, head), h("tbody", null, body));
}

/** Opens and closes the groups of the table within `parent`, and then calls `draw`. */
export function listenToGroups(/** @type {HTMLElement} */ parent, /** @type {() => void} */ draw) {
  parent.addEventListener("click", ({ target }) => {
    const button = target instanceof Element ? target.closest("button") : null;
    const { axis, names, close } = button?.dataset ?? {};
    if (axis === "rows" || axis === "columns") for (const name of JSON.parse(names ?? "[]")) opened[axis].add(name);
    else if (close !== undefined) for (const names of Object.values(opened)) names.clear();
    else return;
    draw();
    // The button may be gone, and the keyboard needs a place to continue from.
    if (!button?.isConnected) /** @type {HTMLElement | null} */ (parent.querySelector("th button, th a"))?.focus();
  });
}
