// Follows the agent: events as they happen, and documents at intervals.

import { TONES, past } from "./events.js";
import { areOutdated, member, set, state } from "./store.js";

/** Longest interval between two requests for the view, which also prove that the agent answers. */
const VIEW_EVERY = 4_000;
const VIEW_TIMEOUT_MS = 3_000;
const LINKS_EVERY = 10_000;
/** The same while there are no links, or none since the latest event. */
const OLD_LINKS_EVERY = 3_000;
/** The view is requested each second for this time after an event, while members still learn of it. */
const BUSY = 6_000;
/** Events that come together cause one request. */
const SETTLE = 150;
const EVENTS_MAX = 200;
/** A process that was killed has this long to restart. The page then shows only the restart. */
const RESTART_GRACE = 1_000;
/** A browser opens six connections to a server for all its tabs together, and each event stream occupies one. */
const STREAMS_MAX = 3;

/** The failures that wait for a restart, by member. */
const held = new Map();

const collator = new Intl.Collator("en", { numeric: true });
const inOrder = (a, b) => collator.compare(a.zone, b.zone) || collator.compare(a.name, b.name);

/** What the paths of the followed node begin with. Only a local cluster serves several nodes. */
let base = "";
/** The `base` of the view that the page shows. */
let shownBase = null;
/** @type {EventSource | null} Null while other tabs have all the streams. */
let source = null;
/** @type {number | null} Since when this tab has had no stream. The views supply the events of that time. */
let gapStart = null;

async function get(path, timeout) {
  // The agent puts this address into the commands that it suggests. A proxy may change the header `Host`.
  const headers = { "headcount-page-address": `${location.hostname}:${location.port || 80}` };
  const answer = await fetch(base + path, { signal: AbortSignal.timeout(timeout), cache: "no-store", headers });
  const body = await answer.json();
  if (!answer.ok) throw new Error(body.error?.message ?? `the agent answered ${answer.status}`);
  return body;
}

/**
 * When a member got its status, in Unix milliseconds. A slow answer makes that seem later, and the age would fall, so
 * the estimate of the previous view stays if it is earlier.
 * @typedef {{status: string, generation: number, incarnation: number, since_s: number, start?: number}} Timed
 * @param {Timed} member
 * @param {Timed | undefined} before
 * @param {number} now
 */
function startOf(member, before, now) {
  const start = Math.round(now - member.since_s * 1_000);
  const isSame = ["status", "generation", "incarnation"].every((field) => before?.[field] === member[field]);
  return isSame && start - before.start < VIEW_TIMEOUT_MS ? Math.min(start, before.start) : start;
}

function receive(view) {
  const now = Date.now();
  const before = new Map(shownBase === base ? state.view.members.map((member) => [member.name, member]) : []);
  for (const [index, member] of view.members.entries()) {
    member.words = view.words[index];
    member.start = startOf(member, before.get(member.name), now);
  }
  view.members.sort(inOrder);
  if (shownBase !== base) gapStart = 0;
  const events =
    gapStart === null
      ? state.events
      : [...past(view, gapStart), ...state.events.filter(({ at }) => at <= gapStart)].slice(0, EVENTS_MAX);
  if (source) gapStart = null;
  shownBase = base;
  set({ view, events, at: now, now, lost: false });
}

let timer;
let due = Infinity;
let asking = false;
let changed = false;

/** Requests the view after `delay`, or earlier if that is already planned. */
function refresh(delay) {
  if (asking) {
    changed = true;
    return;
  }
  const at = Date.now() + delay;
  if (at >= due) return;
  due = at;
  clearTimeout(timer);
  timer = setTimeout(ask, delay);
}

async function ask() {
  asking = true;
  changed = false;
  due = Infinity;
  const started = performance.now();
  const asked = base;
  let tookMs = 0;
  try {
    const view = await get("/page/view", VIEW_TIMEOUT_MS);
    tookMs = performance.now() - started;
    // However many members die in a row, the view waits only once.
    const waits = held.size > 0 && Date.now() - state.at <= VIEW_EVERY + RESTART_GRACE;
    if (asked === base && !waits) receive(view);
  } catch {
    if (asked === base) set({ lost: true });
  }
  asking = false;
  // Large views take longer, and are requested less often, but often enough to stay current.
  const settle = Math.min(SETTLE + 5 * tookMs, VIEW_EVERY);
  const busy = state.lost || !source || Date.now() - state.events[0]?.at < BUSY;
  refresh(changed ? settle : busy ? Math.max(settle, 1_000) : VIEW_EVERY);
}

function add(event) {
  set({ events: [event, ...state.events].slice(0, EVENTS_MAX) });
}

function show(event) {
  add(event);
  refresh(SETTLE);
}

/** Ends the wait for a member's restart. */
function release(name, hasRestarted) {
  const failure = held.get(name);
  if (!held.delete(name)) return;
  clearTimeout(failure.timer);
  if (!hasRestarted) show(failure.event);
}

function showOrHold(event, reason) {
  release(event.member, event.event === "restarted");
  if (event.event !== "failed" || reason !== "refused") return show(event);
  held.set(event.member, { event, timer: setTimeout(release, RESTART_GRACE, event.member, false) });
}

/** The clock of this browser less that of the agent, in milliseconds. */
let ahead = 0;

/** Tabs announce here when they come into use and when they close. The most recently used tabs get the streams. */
const tabs = new BroadcastChannel("tabs");
const tabId = Math.random();
let usedAt = 0;
/** @type {Set<number>} The open tabs that were used after this one. */
const newerTabs = new Set();

/** Opens or closes the stream if this tab has gained or lost its right to one. */
function shareStreams() {
  const mayListen = newerTabs.size < STREAMS_MAX;
  if (mayListen !== Boolean(source)) listen();
}

function claimStream() {
  // The fraction orders tabs that open in the same millisecond.
  usedAt = Date.now() + tabId;
  newerTabs.clear();
  tabs.postMessage({ id: tabId, at: usedAt });
  shareStreams();
}

function listen() {
  source?.close();
  if (newerTabs.size >= STREAMS_MAX) {
    source = null;
    gapStart ??= Date.now();
    return refresh(0);
  }
  source = new EventSource(`${base}/v1/events?failed_within=0s`);
  source.addEventListener("snapshot", ({ data }) => {
    const { missed, at_ms } = JSON.parse(data);
    ahead = Date.now() - at_ms;
    if (missed) {
      const text = `${missed} events are missing here: this page did not read them in time`;
      add({ key: `missed-${at_ms}`, at: Date.now(), event: "missed", text });
    }
    refresh(0);
  });
  for (const kind of Object.keys(TONES)) {
    source.addEventListener(kind, ({ data, lastEventId }) => {
      const { at_ms, event, text, member } = JSON.parse(data);
      showOrHold({ key: lastEventId, at: at_ms + ahead, event, text, member: member?.name }, member?.accusation?.reason);
    });
  }
  source.addEventListener("error", () => {
    refresh(0);
    // The browser reconnects by itself unless the agent refused the request.
    if (source.readyState === EventSource.CLOSED) setTimeout(listen, 3_000);
  });
}

let linksVisible = false;
let linksAt = 0;
/** The latest `/v1/links`, and what turns it into the links of the page. */
let links = null;
let amended = (links) => links;

/** From now on, the page shows what `amend` makes of the links. */
export function amendLinks(amend) {
  amended = amend;
  set({ links: amended(links) });
}

async function askLinks() {
  const wanted = linksVisible || state.selected;
  const old = !links || links.at < state.events[0]?.at || areOutdated(links);
  const every = old ? OLD_LINKS_EVERY : LINKS_EVERY;
  if (document.hidden || !wanted || Date.now() - linksAt < every) return;
  linksAt = Date.now();
  try {
    const answer = await get("/v1/links", 9_000);
    links = { ...answer, at: Date.now() - answer.age_s * 1_000 };
    set({ links: amended(links) });
  } catch {
    // The matrix shows the age of what it has.
  }
}

let peerAt = 0;

async function askPeer() {
  const name = state.selected;
  const status = member(name)?.status;
  const due = state.peer?.name !== name || Date.now() - peerAt > LINKS_EVERY;
  if (document.hidden || !due || name === state.view?.node) return;
  if (status !== "alive" && status !== "suspect") return;
  peerAt = Date.now();
  if (state.peer?.name !== name) set({ peer: { name } });
  let peer;
  try {
    peer = { name, view: await get(`/v1/members/${encodeURIComponent(name)}/view`, 9_000) };
  } catch (error) {
    peer = { name, problem: error.message };
  }
  if (state.selected === name) set({ peer });
}

/** Requests what the selected member and the matrix need, if it is due. */
export function askMore() {
  askLinks();
  askPeer();
}

/** Follows another node, whose paths begin with `path`. */
export function followNode(path) {
  base = path;
  for (const { timer } of held.values()) clearTimeout(timer);
  held.clear();
  linksAt = 0;
  peerAt = 0;
  listen();
  refresh(0);
}

/** Starts to follow the agent. `matrix` is the element that needs the links. */
export function follow(matrix) {
  tabs.addEventListener("message", ({ data: { id, at } }) => {
    if (at > usedAt) newerTabs.add(id);
    else newerTabs.delete(id);
    shareStreams();
  });
  addEventListener("pagehide", () => tabs.postMessage({ id: tabId, at: 0 }));
  addEventListener("focus", claimStream);
  claimStream();
  refresh(0);
  setInterval(askMore, 1_000);
  new IntersectionObserver((entries) => {
    linksVisible = entries.at(-1).isIntersecting;
    askMore();
  }).observe(matrix);
  document.addEventListener("visibilitychange", () => {
    if (document.hidden) return;
    claimStream();
    refresh(0);
  });
}
