// The drawer, which explains one member.

import { $, h, patch } from "./dom.js";
import { logItem } from "./events.js";
import { quality } from "./ring.js";
import { areOutdated, contactsOf, currentProblems, isStale, member as find, set, state } from "./store.js";
import { STATUS, capitalised, count, lookOfLink, milliseconds, servingOf, statusOf } from "./words.js";
import { addressed, memberLink, memberLinks, percent, sentence, since, time } from "./words.js";

/** More members are counted. */
const NAMES_MAX = 6;

/** One paragraph: its status, since when, why, and who says so. */
function lead(member) {
  const { name, status, unreachable_from, namesake } = member;
  const { reason, accusers, conditions } = member.words;
  const start = time(member.start);
  const parts =
    status === "left"
      ? ["Left ", since(member), " ago, at ", start]
      : [capitalised(STATUS[status]), " for ", since(member), ", since ", start];
  parts.push(reason ? `: ${reason}.` : ".");
  if (accusers.length) parts.push(" Reported by ", memberLinks(accusers), ".");
  if (conditions.length) parts.push(" ", sentence(conditions.join(", ")));
  if (unreachable_from.length) parts.push(" ", memberLinks(unreachable_from), " cannot reach it.");
  if (namesake) parts.push(` Another process at ${namesake} has its name and waits for it.`);
  if (name === state.view.node) parts.push(" This page shows what it sees.");
  return h("p", { class: "lead" }, parts);
}

/** What to do about it. */
function advice(name, words) {
  const own = name === state.view.node;
  const problems = currentProblems().filter(({ about }) => about === name || (own && !about));
  const items = problems.map(({ text }) => h("p", null, sentence(text)));
  if (words?.advice) items.push(h("p", null, sentence(words.advice)));
  const tone = words?.look === "failed" ? "failed" : "suspect";
  return items.length > 0 && h("div", { class: `advice ${tone}` }, h("h3", null, "What to do"), items);
}

/** What the other members say of this one, as pairs of a name and a link. Empty without current answers. */
const linksTo = (name) =>
  (areOutdated(state.links) ? [] : (state.links?.reports ?? [])).flatMap(({ node, links }) =>
    links.filter((link) => link.name === name).map((link) => [node, link]),
  );

/** What the other members say of it, from their own views. */
function opinions({ name }) {
  const said = linksTo(name).map(([node, link]) => ({ node, ...lookOfLink(link) }));
  const groups = [...Map.groupBy(said, ({ text }) => text)].sort((a, b) => b[1].length - a[1].length);
  if (groups.length === 0) return null;
  const say = ([text, group]) =>
    h(
      "li",
      { key: text },
      h("b", { class: `sign ${text === "unknown" ? "left" : group[0].tone}` }, text),
      group.length === 1 ? " in the view of " : " in the views of ",
      group.length <= NAMES_MAX ? memberLinks(group.map(({ node }) => node)) : count(group.length, "member"),
    );
  return [h("h3", null, "What the others see"), h("ul", null, groups.map(say))];
}

function incidents({ words, history = [] }) {
  if (history.length === 0) return null;
  const items = history.map(({ status, ago_s }, index) =>
    logItem(null, status, state.at - ago_s * 1_000, sentence(words.history[index])),
  );
  return [h("h3", null, "History"), h("ol", { class: "log" }, items.reverse())];
}

/** A table of measured links. `rows` are pairs of a name and a link. */
function measurements(rows) {
  const titles = ["Member", "Round trip", "Jitter", "Loss"].map((title) => h("th", { scope: "col" }, title));
  const row = ([name, link]) =>
    h(
      "tr",
      { key: name, class: quality(link) },
      h("th", { scope: "row" }, memberLink(name)),
      h("td", null, link.latency_ms == null ? "no ack" : `${milliseconds(link.latency_ms)} ms`),
      h("td", null, link.jitter_ms == null ? "" : `${milliseconds(link.jitter_ms)} ms`),
      h("td", null, `${percent(link.loss)} % of ${link.samples}`),
    );
  return h("table", null, h("thead", null, h("tr", null, titles)), h("tbody", null, rows.map(row)));
}

function outgoing({ name, status }) {
  if (status === "failed" || status === "left") return null;
  const { view, peer } = state;
  const answer = name === view.node ? { view } : peer?.name === name ? peer : {};
  const rows = contactsOf(name);
  const problem = answer.problem ?? (answer.view ? "Nothing yet." : `Asking ${name}.`);
  return [
    h("h3", null, `What ${name} measures`),
    rows.length ? measurements(rows) : h("p", { class: "note" }, sentence(problem)),
  ];
}

function incoming({ name }) {
  const rows = linksTo(name).filter(([, { loss }]) => loss != null);
  return rows.length > 0 && [h("h3", null, `Who measures ${name}`), measurements(rows)];
}

function facts(member) {
  const { address, zone, tags, generation, incarnation } = member;
  const rows = [
    ["Address", address],
    ["Serving", servingOf(member)],
    ["Zone", zone],
    ["Tags", Object.entries(tags).map(([key, value]) => h("div", null, `${key}=${value}`))],
    ["Generation", generation],
    ["Refuted suspicions", `${incarnation} in this generation`],
  ];
  const present = rows.filter(([, value]) => value && value.length !== 0);
  return [
    h("h3", null, "Details"),
    h(
      "dl",
      null,
      present.map(([name, value]) => [h("dt", null, name), h("dd", null, value)]),
    ),
  ];
}

const SECTIONS = [opinions, incidents, incoming, outgoing, facts];

/** Draws the drawer, and opens or closes it. */
export function drawDrawer() {
  const drawer = $("drawer");
  const { selected } = state;
  document.body.classList.toggle("beside", Boolean(selected));
  if (!selected) {
    if (drawer.open) drawer.close();
    return;
  }
  const member = find(selected);
  const changed = drawer.dataset.member !== selected;
  drawer.dataset.member = selected;
  // In a narrow window the drawer covers the verdict.
  const { node } = state.view;
  const silence = `This page shows the view of ${node}, which does not answer.`;
  const stale = isStale() && h("p", { class: "stale" }, `${silence} At `, time(state.at), `, ${node} said:`);
  const sign = member && !stale && h("b", { class: `sign ${member.words.look}` }, statusOf(member));
  patch($("drawer-title"), h("span", null, selected), sign);
  const parts = member
    ? [lead(member), advice(selected, member.words), SECTIONS.map((section) => section(member))]
    : [h("p", { class: "lead" }, `No member is called ${selected}.`), advice(selected)];
  patch($("drawer-body"), stale, parts);
  if (!drawer.open) {
    // Beside the page if there is room, and above it otherwise.
    if (matchMedia("(min-width: 84rem)").matches) drawer.show();
    else drawer.showModal();
  }
  if (changed) {
    drawer.scrollTop = 0;
    $("drawer-title").focus();
  }
}

/** Follows the address of the page, which names the member. */
export function listenToAddress() {
  const drawer = $("drawer");
  const read = () => set({ selected: addressed() });
  const close = () => {
    if (!state.selected) return;
    history.pushState(null, "", location.pathname + location.search);
    read();
  };
  addEventListener("hashchange", read);
  addEventListener("popstate", read);
  drawer.addEventListener("close", () => {
    delete drawer.dataset.member;
    close();
  });
  // The backdrop and the drawer's own empty space are the same target.
  drawer.addEventListener("click", ({ target, clientX }) => {
    if (target === drawer && clientX < drawer.getBoundingClientRect().left) close();
  });
  $("close").addEventListener("click", close);
  document.addEventListener("keydown", ({ key }) => key === "Escape" && close());
  read();
}
