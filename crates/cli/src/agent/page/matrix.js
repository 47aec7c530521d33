// Which member sees which other one, and how. The replay of `headcount sim plot` uses `grid` and `views` too.

import { h } from "./dom.js";
import { short } from "./names.js";
import { state } from "./store.js";
import { STATUS, count, list, memberLink, milliseconds, percent, time } from "./words.js";

/** At most this many columns. Larger clusters show the members with the worst values. */
const COLUMNS_MAX = 40;
/** With more columns, their titles are turned. */
const UPRIGHT_MAX = 8;
const NAMES_MAX = 12;
const VIEWS_MAX = 5;

const WORST = ["alive", "left", "suspect", "failed"];

/** For each measure: the text of a link, its shade from 0 to 5, and its badness for sorting. */
const MEASURES = {
  status: {
    badness: ({ status }) => WORST.indexOf(status),
    note: "",
  },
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
  if (state.measure === "status") {
    const { status, remark } = link;
    if (remark) return signCell("known strained", remark);
    return signCell(`known ${status}`, STATUS[status] ?? status);
  }
  const { text, shade } = MEASURES[state.measure];
  const shown = text(link);
  if (shown == null) return signCell("none", "not measured");
  return h("td", { class: `shade${Math.max(0, Math.min(5, Math.round(shade(link))))}` }, shown);
}

/** Members by the view they hold. */
export function views({ reports, silent }) {
  const groups = [...Map.groupBy(reports, ({ view_id }) => view_id)].sort((a, b) => b[1].length - a[1].length);
  const names = (members) => {
    const more = members.length - NAMES_MAX;
    return list([...members.slice(0, NAMES_MAX), ...(more > 0 ? [`${more} more`] : [])]);
  };
  const group = ([id, members]) =>
    h(
      "li",
      { key: id },
      h("code", null, id),
      ` ${count(members.length, "member")}: ${names(members.map(({ node }) => node))}`,
    );
  return [
    groups.length === 1 &&
      reports.length > 1 &&
      h("p", null, h("b", { class: "sign alive" }, `All ${reports.length} that answered hold the same view`)),
    groups.length > 1 && h("p", null, h("b", { class: "sign suspect" }, `${groups.length} different views`)),
    groups.length > 1 && h("ul", null, groups.slice(0, VIEWS_MAX).map(group)),
    groups.length > VIEWS_MAX && h("p", { class: "note" }, `and ${count(groups.length - VIEWS_MAX, "more view")}`),
    silent.length > 0 && h("p", null, h("b", { class: "sign suspect" }, `No answer from ${names(silent)}`)),
  ];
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

/** The table. Each row has a `node`, and its links `by` the names of the columns. */
export function grid(rows, columns) {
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

/** The matrix, and who holds which view. */
export function matrix() {
  const { links, measure, view } = state;
  if (!links) return h("p", { class: "note" }, "Members are being asked.");
  const places = new Map(view.members.map(({ name }, index) => [name, index]));
  const order = (name) => places.get(name) ?? places.size;
  const rows = links.reports.map(({ node, links }) => ({
    node,
    by: new Map(links.map((link) => [link.name, link])),
  }));
  rows.sort((a, b) => order(a.node) - order(b.node));
  const { columns, all } = columnsOf(rows, order);
  return [
    h(
      "div",
      { class: "scroll", tabindex: 0, role: "group", "aria-labelledby": "matrix-title" },
      grid(rows, columns),
    ),
    h(
      "div",
      { class: "side" },
      views(links),
      h(
        "p",
        { class: "note" },
        ["Each row is what one member sees, as of ", time(links.at), `.${MEASURES[measure].note}`],
        measure !== "status" && [" ", h("i", { class: "none" }), " not measured: each member pings only some."],
        rows.length < view.live - links.silent.length &&
          ` ${rows.length} of ${view.live} live members were asked.`,
        columns.length < all && ` The columns are the ${columns.length} members with the worst values.`,
      ),
    ),
  ];
}
