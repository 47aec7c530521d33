// The state of the page. Every change draws the page once, in the next animation frame.

/** Data older than this is not current, in milliseconds. */
const FRESH = 9_000;

export const state = {
  /** The latest `/page/view`. Its members are sorted by zone and name, and each has its `words` and `start`. */
  view: null,
  /** When `view` was received, in Unix milliseconds. */
  at: 0,
  /** The time up to which ages are counted, in Unix milliseconds. It stands still while `view` is not current. */
  now: 0,
  /** Whether the agent did not answer the latest request. */
  lost: false,
  /** The latest `/v1/links`. */
  links: null,
  /** What the selected member sees: `{name, view}`, or `{name, problem}`. */
  peer: null,
  /** Events, newest first. */
  events: [],
  /** Increases when `events` starts anew, with another node or another cluster. */
  eventsEpoch: 0,
  /** Name of the member in the drawer. */
  selected: null,
  filter: "",
  /** What the matrix shows: `status`, `latency` or `loss`. */
  measure: "status",
};

let draw;
let scheduled = false;

/** Calls `callback` after changes. */
export function onChange(callback) {
  draw = callback;
}

/** Changes the state. */
export function set(changes) {
  Object.assign(state, changes);
  if (scheduled) return;
  scheduled = true;
  const run = () => {
    scheduled = false;
    draw();
  };
  // A hidden tab has no animation frames, and its title still tells the verdict.
  if (document.hidden) setTimeout(run, 200);
  else requestAnimationFrame(run);
}

export const isStale = () => state.lost || Date.now() - state.at > FRESH;

/**
 * Whether the node's view has changed since it collected these links. Their time does not tell, because a silent member
 * delays the answer by seconds.
 * @param {{node?: string, live?: number, reports: {node: string, links: {name: string, status: string}[]}[]}} [links]
 */
export function areOutdated(links) {
  const { view } = state;
  if (!view || links?.node !== view.node) return false;
  const statuses = new Map(view.members.map(({ name, status }) => [name, status]));
  const own = links.reports.find(({ node }) => node === view.node)?.links ?? [];
  return links.live !== view.live || own.some(({ name, status }) => status && statuses.get(name) !== status);
}

/** The problems of the current view. A local cluster knows better why one of its nodes stands still. */
export const currentProblems = () => state.links?.problemsOf?.(state.view) ?? state.view.problems;

/** The member with this name in the current view. */
export const member = (name) => state.view?.members.find((member) => member.name === name);

/** The links that this member measures, as pairs of a name and a link. Empty if they are not known. */
export function contactsOf(name) {
  const { view, peer } = state;
  const contacts = name === view.node ? view.contacts : peer?.name === name ? peer.view?.contacts : null;
  // The answer of a peer is some seconds old, and either end of a link may have gone since.
  const isGone = (/** @type {string} */ name) => ["failed", "left"].includes(member(name)?.status);
  if (!contacts || isGone(name)) return [];
  return contacts.filter(({ name, link }) => link?.samples > 0 && !isGone(name)).map(({ name, link }) => [name, link]);
}
