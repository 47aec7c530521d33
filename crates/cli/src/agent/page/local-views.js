// The matrix of a local cluster. A node can ask only the members that it reaches, but `headcount local` knows the views
// of all its nodes, on every side of a partition.

import { count } from "./words.js";

/**
 * @typedef {{name: string, state: string, address: string, side: number, view_id: string | null}} LocalNode
 * @typedef {{name: string, status: string | null}} Seen
 * @typedef {{verdict: string, summary: string, members: Seen[], unreachable_from?: Record<string, string[]>,
 *   groups: {observers: string[], differences: Seen[]}[]}} Views
 * @typedef {{nodes: LocalNode[], views: Views}} Cluster The answer to `GET /local`.
 * @typedef {{node: string, view_id: string | null | undefined, links: Seen[]}} Report
 * @typedef {{reports: Report[], silent: string[], at: number, summary?: string, isComplete?: boolean}} Links
 *   The answer to `GET /v1/links`. If it `isComplete`, it has the present views of all sides of the network.
 */

/**
 * Whether the views agree. `views.summary` covers only the cluster's own running nodes.
 * @param {Cluster} cluster
 * @param {number} outsiders The number of live members that joined from outside.
 */
function summaryOf({ nodes, views }, outsiders) {
  const running = nodes.filter(({ state }) => state === "running");
  if (views.verdict === "converged") {
    const sides = new Set(nodes.filter(({ state }) => state !== "left").map(({ side }) => side));
    return sides.size > 1 ? `${views.summary} on this side of the partition` : views.summary;
  }
  if (outsiders === 0) return views.summary;
  const uncounted = `; not counted: ${count(outsiders, "member")} that joined from outside`;
  if (views.verdict !== "unknown") return views.summary + uncounted;
  // Members that joined from outside are on side 0.
  if (running.every(({ side }) => side === 0)) return views.summary;
  return `1 view among ${count(running.length, "node")}: still converging, the network was cut${uncounted}`;
}

/**
 * A function that puts the views of the cluster's own nodes into the links. The measurements, and the rows of members
 * that joined from outside, stay as the observed node has collected them.
 * @param {Cluster} cluster
 * @returns {(links: Links | null) => Links}
 */
export const withLocalViews =
  ({ nodes, views }) =>
  (links) => {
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
      nodes.every(({ side }) => side === 0) &&
      links?.reports.every(({ node, view_id }) => !viewIds.has(node) || viewIds.get(node) === view_id);
    const isComplete = views.verdict !== "unknown" || outside.length === 0 || !isUnchanged;
    return {
      summary: isComplete ? summaryOf({ nodes, views }, [...live].filter(isOutside).length) : links?.summary,
      isComplete,
      reports: [...own, ...outside],
      silent: [...stopped.map(({ name }) => name), ...(links?.silent.filter(isOutside) ?? [])],
      at: links && outside.length > 0 ? links.at : Date.now(),
    };
  };
