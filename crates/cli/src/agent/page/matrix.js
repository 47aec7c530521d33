// Which member sees which other one, and how.

import { h } from "./dom.js";
import { groupedTable } from "./groups.js";
import { short } from "./names.js";
import { areOutdated, state } from "./store.js";
import { list, lookOfLink, memberLink, milliseconds, percent, time } from "./words.js";

/** At most this many columns. Larger clusters show the members with the worst values. */
const COLUMNS_MAX = 40;
/** With more columns, their titles are turned. */
const UPRIGHT_MAX = 8;

const collator = new Intl.Collator("en", { numeric: true });

/** For each measure: the text of a link, its shade from 0 to 5, and its badness for sorting. */
const MEASURES = {
  latency: {
    text: ({ latency_ms }) => (latency_ms == null ? null : milliseconds(latency_ms)),
    // 0.1 ms is not shaded, and each factor of 5 is a shade darker.
    shade: ({ latency_ms }) => Math.log(latency_ms / 0.1) / Math.log(5),
    badness: ({ latency_ms }) => latency_ms ?? -1,
    note: " Round trips in milliseconds.",
  },
  loss: {
    text: ({ loss }) => (loss == null ? null : percent(loss)),
    shade: ({ loss }) => (loss > 0 ? 1 + loss * 10 : 0),
    badness: ({ loss }) => loss ?? -1,
    note: " Lost pings in percent.",
  },
};

/** A cell whose text is for screen readers alone. */
const signCell = (kind, text) => h("td", { class: kind }, h("span", { class: "hidden" }, text));

function cell(reporter, column, link) {
  if (reporter === column) return signCell("self", "itself");
  if (!link?.status) return signCell("none", "unknown to it");
  const { text, shade } = MEASURES[state.measure];
  const shown = text(link);
  if (shown == null) return signCell("none", "not measured");
  return h("td", { class: `shade${Math.max(0, Math.min(5, Math.round(shade(link))))}` }, shown);
}

/** The table of statuses. A member that has left is in no column. */
function statuses(rows) {
  const listed = rows.flatMap(({ node, by }) => [
    node,
    ...[...by.keys()].filter((name) => by.get(name).status !== "left"),
  ]);
  const columns = [...new Set(listed)].sort(collator.compare);
  const look = (row, column) => {
    const { node, by } = rows[row];
    return lookOfLink(node === columns[column] ? { status: "alive" } : (by.get(columns[column]) ?? {}));
  };
  const names = rows.map(({ node }) => node);
  return groupedTable({ rows: { names, noun: "node" }, columns: { names: columns, noun: "member" }, look });
}

/** The members of the columns, in the order of the rows, and the number of all. */
function columnsOf(rows, order) {
  const { badness } = MEASURES[state.measure];
  const worst = new Map(rows.map(({ node }) => [node, -1]));
  for (const { by } of rows) {
    for (const [name, link] of by) worst.set(name, Math.max(worst.get(name) ?? -1, badness(link)));
  }
  const names = [...worst.keys()]
    .sort((a, b) => worst.get(b) - worst.get(a) || order(a) - order(b))
    .slice(0, COLUMNS_MAX);
  return { columns: names.sort((a, b) => order(a) - order(b)), all: worst.size };
}

/** The table of a measure. Each row has a `node`, and its links `by` the names of the columns. */
function grid(rows, columns) {
  const title = (name, scope) => h("th", { key: name, scope }, memberLink(name, short(name)));
  const head = h(
    "tr",
    null,
    h("th", { scope: "col" }, h("small", null, "Seen by")),
    columns.map((name) => title(name, "col")),
  );
  const body = rows.map(({ node, by }) =>
    h(
      "tr",
      { key: node },
      title(node, "row"),
      columns.map((name) => cell(node, name, by.get(name))),
    ),
  );
  const turned = columns.length > UPRIGHT_MAX ? " turned" : "";
  return h("table", { class: `${state.measure}${turned}` }, h("thead", null, head), h("tbody", null, body));
}

/** The matrix, and the members that are missing in it. */
export function matrix() {
  const { links, measure, view } = state;
  if (!links) return h("p", { class: "note" }, "Members are being asked.");
  const isOutdated = areOutdated(links);
  const places = new Map(view.members.map(({ name }, index) => [name, index]));
  const order = (name) => places.get(name) ?? places.size;
  const rows = links.reports.map(({ node, links }) => ({
    node,
    by: new Map(links.map((link) => [link.name, link])),
  }));
  const isStatus = measure === "status";
  rows.sort((a, b) => (isStatus ? collator.compare(a.node, b.node) : order(a.node) - order(b.node)));
  const { columns, all } = isStatus ? {} : columnsOf(rows, order);
  return [
    isOutdated &&
      h("p", { class: "outdated" }, h("b", { class: "sign suspect" }, "Out of date: members are being asked again")),
    links.silent.length > 0 &&
      h("p", { class: "silent" }, h("b", { class: "sign suspect" }, `No answer from ${list(links.silent.map(short))}`)),
    h(
      "div",
      { key: "table", class: "scroll", tabindex: 0, role: "group", "aria-labelledby": "matrix-title" },
      isStatus ? statuses(rows) : grid(rows, columns),
    ),
    h(
      "p",
      { class: "note" },
      isStatus
        ? "Equal rows and columns form groups, which a click opens. As of "
        : "Each row is what one member measures, as of ",
      time(links.at),
      isStatus
        ? "."
        : [`.${MEASURES[measure].note} `, h("i", { class: "none" }), " not measured: each member pings only some."],
      rows.length > 0 &&
        rows.length < view.live - links.silent.length &&
        ` The table is a sample: ${rows.length} of ${view.live} live members were asked.`,
      !isStatus && columns.length < all && ` The columns are the ${columns.length} members with the worst values.`,
    ),
  ];
}
