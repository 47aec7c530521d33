// The matrix and the verdict of a local cluster. A node can ask only the members that it reaches, but `headcount local`
// knows every fault, and the views of all its nodes on every side of a partition.

import { ranges } from "./groups.js";
import { capitalised, count } from "./words.js";

/**
 * @typedef {{name: string, state: string, address: string, side: number, view_id: string | null}} LocalNode
 * @typedef {{name: string, status: string | null}} Seen
 * @typedef {{verdict: string, summary: string, members: Seen[], unreachable_from?: Record<string, string[]>,
 *   groups: {observers: string[], differences: Seen[]}[]}} Views
 * @typedef {{nodes: LocalNode[], views: Views, link_fault: string | null}} Cluster The answer to `GET /local`.
 * @typedef {{tone: string, text: string}} Verdict
 * @typedef {{kind: string, text: string}} Problem
 * @typedef {{node: string, verdict: Verdict, sure: boolean, members: Seen[], problems: Problem[],
 *   counts: {suspect: number, down: number, unreachable: number}}} View The answer to `GET /page/view`.
 * @typedef {{node: string, view_id: string | null | undefined, links: Seen[]}} Report
 * @typedef {{reports: Report[], silent: string[], at: number, summary?: string, isComplete?: boolean,
 *   verdictOf?: (view: View) => Verdict, problemsOf?: (view: View) => Problem[]}} Links
 *   The answer to `GET /v1/links`. If it `isComplete`, it has the present views of all sides of the network.
 */

/** @type {Record<string, [string, string]>} Each state in words, for one node and for several. */
const STATES = {
  killed: ["was killed", "were killed"],
  powered_off: ["is powered off", "are powered off"],
  paused: ["is paused", "are paused"],
  left: ["has left", "have left"],
  running: ["is running", "are running"],
};

/** @param {LocalNode[]} nodes */
const namesOf = (nodes) => ranges(nodes.map(({ name }) => name));

/**
 * `n2 was killed and n3-n5 have left`. Empty without nodes.
 * @param {LocalNode[]} nodes
 */
export function statesOf(nodes) {
  const parts = Object.entries(STATES).flatMap(([state, [one, several]]) => {
    const having = nodes.filter((node) => node.state === state);
    return having.length > 0 ? [`${namesOf(having)} ${having.length === 1 ? one : several}`] : [];
  });
  return parts.join(" and ");
}

/**
 * Side 0 counts even without a node, because the members that joined from outside are there, and may be forgotten.
 * @param {LocalNode[]} nodes
 */
const isPartitioned = (nodes) => nodes.some(({ state, side }) => state !== "left" && side !== 0);

/**
 * @param {LocalNode[]} nodes
 * @param {View} view
 */
const isPaused = (nodes, { node }) => nodes.some(({ name, state }) => name === node && state === "paused");

/**
 * The problems of a node. A paused node blames its runtime or its CPU, because it does not know of the pause.
 * @param {LocalNode[]} nodes
 * @param {View} view
 * @returns {Problem[]}
 */
function problemsOf(nodes, view) {
  if (!isPaused(nodes, view)) return view.problems;
  const text = `the view of ${view.node} does not change during the pause; select ${view.node} and press Resume`;
  return [{ kind: "paused", text }, ...view.problems.filter(({ kind }) => kind !== "stalled" && kind !== "late")];
}

/**
 * The verdict of a node. If the node lists all members as up, a fault that it does not know of comes first.
 * @param {Cluster} cluster
 * @param {View} view
 * @returns {Verdict}
 */
function verdictOf({ nodes, link_fault }, view) {
  const { node, verdict, sure, members, counts } = view;
  if (isPaused(nodes, view)) return { tone: "failed", text: `${node} is paused` };
  if (!sure || counts.suspect + counts.down + counts.unreachable > 0) return verdict;
  const up = new Set(members.filter(({ status }) => status === "alive").map(({ name }) => name));
  const stopped = nodes.filter(({ name, state }) => up.has(name) && state !== "running" && state !== "left");
  const missing = nodes.filter(({ name, state }) => !up.has(name) && state === "running");
  const outage = isPartitioned(nodes) ? "the network is partitioned" : statesOf(stopped);
  const fault = outage || link_fault || (missing.length > 0 && `the view lacks ${namesOf(missing)}`);
  if (!fault) return verdict;
  const reported = verdict.text[0].toLowerCase() + verdict.text.slice(1);
  return {
    tone: outage || verdict.tone === "failed" ? "failed" : "suspect",
    text: `${/^n\d/.test(fault) ? fault : capitalised(fault)}, but ${node} reports: ${reported}`,
  };
}

/**
 * Whether the views agree. `views.summary` covers only the cluster's own running nodes.
 * @param {Cluster} cluster
 * @param {string | undefined} shown The node whose view the page shows.
 * @param {number} outsiders The number of live members that joined from outside.
 */
function summaryOf({ nodes, views, link_fault }, shown, outsiders) {
  const running = nodes.filter(({ state }) => state === "running");
  const oneView = `1 view among ${count(running.length, "node")}`;
  if (views.verdict === "converged") {
    const side = nodes.find(({ name }) => name === shown)?.side;
    return running.some((node) => node.side === side) ? views.summary : "no node runs on this side of the partition";
  }
  if (outsiders === 0) return views.summary;
  const uncounted = `; not counted: ${count(outsiders, "member")} that joined from outside`;
  if (views.verdict !== "unknown") return views.summary + uncounted;
  // Members that joined from outside are on side 0.
  if (running.some(({ side }) => side !== 0)) return `${oneView}: still converging, the network was cut${uncounted}`;
  return link_fault ? `${oneView}, but ${link_fault}${uncounted}` : views.summary;
}

/**
 * A function that puts the views of the cluster's own nodes into the links. The measurements, and the rows of members
 * that joined from outside, stay as the observed node has collected them.
 * @param {Cluster} cluster
 * @param {string | undefined} shown The node whose view the page shows.
 * @returns {(links: Links | null) => Links}
 */
export const withLocalViews =
  (cluster, shown) =>
  (links) => {
    const { nodes, views, link_fault } = cluster;
    const viewIds = new Map(nodes.map(({ name, view_id }) => [name, view_id]));
    const asked = new Map(links?.reports.map((report) => [report.node, report.links]));
    const cut = new Map(Object.entries(views.unreachable_from ?? {}));
    const live = new Set();
    const own = views.groups.flatMap(({ observers, differences }) => {
      const statuses = new Map([...views.members, ...differences].map(({ name, status }) => [name, status]));
      for (const [name, status] of statuses) if (status === "alive" || status === "suspect") live.add(name);
      return observers.map((node) => {
        const measured = new Map(asked.get(node)?.map((link) => [link.name, link]));
        const others = [...statuses].filter(([name, status]) => name !== node && status !== "unknown");
        const seen = others.map(([name, status]) => {
          const unreachable = status === "alive" && cut.get(name)?.includes(node);
          return { ...measured.get(name), name, status, unreachable };
        });
        return { node, view_id: viewIds.get(node), links: seen };
      });
    });
    const isOutside = (/** @type {string} */ name) => !viewIds.has(name) && live.has(name);
    const outside = links?.reports.filter(({ node }) => isOutside(node)) ?? [];
    const stopped = nodes.filter(({ name, state }) => state !== "running" && live.has(name));
    // Only the observed node can ask the members that joined from outside. Its summary is some seconds old, so it
    // counts only while the cluster's own nodes show no fault and no change.
    const isUnchanged =
      stopped.length === 0 &&
      !isPartitioned(nodes) &&
      !link_fault &&
      links?.reports.every(({ node, view_id }) => !viewIds.has(node) || viewIds.get(node) === view_id);
    const isComplete = views.verdict !== "unknown" || outside.length === 0 || !isUnchanged;
    return {
      summary: isComplete ? summaryOf(cluster, shown, [...live].filter(isOutside).length) : links?.summary,
      isComplete,
      verdictOf: (view) => verdictOf(cluster, view),
      problemsOf: (view) => problemsOf(nodes, view),
      reports: [...own, ...outside],
      silent: [...stopped.map(({ name }) => name), ...(links?.silent.filter(isOutside) ?? [])],
      at: links && outside.length > 0 ? links.at : Date.now(),
    };
  };
