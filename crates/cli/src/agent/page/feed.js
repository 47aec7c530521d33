// Follows the agent: events as they happen, and documents at intervals.

import { TONES, past, removal, textOf } from "./events.js";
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
/** A time that is estimated from a view may be this much too late. */
const ESTIMATE_ERROR_MS = 1_000;
/** A browser opens six connections to a server for all its tabs together, and each event stream occupies one. */
const STREAMS_MAX = 3;

/** The failures that wait for a restart, by member. */
const held = new Map();

const collator = new Intl.Collator("en", { numeric: true });
const inOrder = (a, b) => collator.compare(a.zone, b.zone) || collator.compare(a.name, b.name);

/**
 * What the paths of the followed node begin with. Only a local cluster serves several nodes. Its page requests nothing
 * until `followNode` names one, because the first node may be on another side of a partition.
 * @type {string | null}
 */
let base = document.querySelector('script[src$="/local.js"]') ? null : "";
/** The `base` of the view that the page shows. */
let shownBase = null;
/** @type {EventSource | null} Null while other tabs have all the streams. */
let source = null;
/** When the stream last delivered something, in Unix milliseconds. */
let heardAt = 0;
/** Whether the stream is connected, and has begun with a snapshot. */
let isListening = false;
/**
 * A time without a stream. The views supply its events, up to the first view that is requested after it.
 * @typedef {object} Gap
 * @property {number} start In Unix milliseconds.
 * @property {Map<string, Timed>} known The members before the gap.
 * @property {Set<object>} supplied The events that the latest view has supplied.
 * @property {number} [brokenAt] When the stream broke, if it did.
 * @property {number} [removedAt] When a view first lacked a known member.
 * @property {boolean} [isMarked] Whether the list of events shows the gap.
 * @type {Gap | null}
 */
let gap = null;

/** The page has no answer from the node, as opposed to a refusal. */
class NoAnswer extends Error {}

async function get(path, timeout) {
  // The agent puts this address into the commands that it suggests. A proxy may change the header `Host`.
  const headers = { "headcount-page-address": `${location.hostname}:${location.port || 80}` };
  let answer, body;
  try {
    answer = await fetch(base + path, { signal: AbortSignal.timeout(timeout), cache: "no-store", headers });
    body = await answer.json();
  } catch (cause) {
    throw new NoAnswer("the node does not answer", { cause });
  }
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
  return isSame(member, before) && start - before.start < VIEW_TIMEOUT_MS ? Math.min(start, before.start) : start;
}

const isSame = (member, before) =>
  ["status", "generation", "incarnation"].every((field) => before?.[field] === member[field]);

const byName = (members = []) => new Map(members.map((member) => [member.name, member]));

function openGap() {
  // A connection can break long before the browser notices that.
  const start = Math.min(Date.now(), heardAt + ESTIMATE_ERROR_MS);
  gap ??= { start, known: byName(state.view?.members), supplied: new Set() };
}

/** Adds events by their times. The listed events keep their order. */
function insert(added) {
  const events = [...state.events];
  for (const event of added.slice(0, EVENTS_MAX).reverse()) {
    const index = events.findIndex(({ at }) => at <= event.at);
    events.splice(index < 0 ? events.length : index, 0, event);
  }
  set({ events: events.slice(0, EVENTS_MAX) });
}

/** Shows the gap in the list, because a view tells only a part of what happened. */
function markGap(text = "events may be missing here: this page lost its connection to the node") {
  openGap();
  const at = gap.brokenAt ?? gap.start;
  if (!gap.isMarked) insert([{ key: `missed ${at}`, at, event: "missed", text }]);
  gap.isMarked = true;
}

/** Lists what the view tells of the gap, except what the stream has delivered after all. */
function fillGap(view, now) {
  const { start, known, supplied } = gap;
  const others = state.events.filter((event) => !supplied.has(event));
  const isNear = (/** @type {number} */ a, /** @type {number} */ b) => Math.abs(a - b) < VIEW_TIMEOUT_MS;
  const isListed = ({ at, event, member }) =>
    others.some((it) => it.member === member && TONES[it.event] === TONES[event] && it.at >= start && isNear(it.at, at));
  const changed = view.members.filter((member) => !isSame(member, known.get(member.name)));
  const events = past(changed, start).filter((event) => !isListed(event));
  const present = byName(view.members);
  const isRemoval = (name) => (it) => it.event === "removed" && it.member === name && it.at > start;
  const removed = [...known.keys()].filter((name) => !present.has(name) && !others.some(isRemoval(name)));
  if (removed.length > 0) {
    gap.removedAt ??= now;
    events.unshift(removal(removed, gap.removedAt));
  }
  gap.supplied = new Set(events);
  set({ events: others });
  insert(events);
}

/** When the node's process started, as a view received at `at` tells. */
const processStart = ({ node, vitals }, at) => at - vitals?.[node]?.uptime_s * 1_000;

/** When the node restarted, if that was after the previous view. Its generation also rises when it rejoins. */
function restartOf(view, before, now) {
  const own = view.members.find(({ name }) => name === view.node);
  if (!own || own.generation === before.get(view.node)?.generation) return null;
  const earliest = Math.max(state.at - ESTIMATE_ERROR_MS, processStart(state.view, state.at) + ESTIMATE_ERROR_MS);
  return processStart(view, now) > earliest ? own.start : null;
}

/** Whether the node has live peers, and the previous view had none of its peers. Clusters often have equal names. */
function hasOnlyNewPeers({ node, members }, before) {
  const peers = members.filter(({ name }) => name !== node);
  const isKnown = ({ name, generation }) => before.get(name)?.generation === generation;
  return before.size > 1 && peers.some(({ status }) => status === "alive") && !peers.some(isKnown);
}

/** Updates the events with what only a view tells. `endsGap`: the stream was connected when the view was requested. */
function updateEvents(view, before, now, endsGap) {
  const isSameNode = shownBase === base && view.node === state.view.node && view.cluster === state.view.cluster;
  const restartedAt = isSameNode ? restartOf(view, before, now) : null;
  const isNewProcess = shownBase === base && (!isSameNode || restartedAt !== null);
  // If the node's host was reset, the stream from the old process stays open and silent.
  const mustReconnect = isNewProcess && !(gap && isListening);
  if (mustReconnect) listen();
  if (isNewProcess) linksAt = peerAt = 0;

  if (!isSameNode || (restartedAt !== null && hasOnlyNewPeers(view, before))) {
    set({ events: past(view.members, 0).slice(0, EVENTS_MAX), eventsEpoch: state.eventsEpoch + 1 });
    gap = { start: now, known: byName(view.members), supplied: new Set() };
  } else {
    if (restartedAt !== null) {
      markGap();
      const at = Math.max(restartedAt, gap.brokenAt ?? gap.start);
      const text = `${view.node} restarted as a new process`;
      insert([{ key: `restarted ${at}`, at, event: "restarted", text, member: view.node }]);
    }
    if (gap) fillGap(view, now);
  }
  if (endsGap && isListening) gap = null;
}

function receive(view, endsGap) {
  const now = Date.now();
  const before = byName(shownBase === base ? state.view.members : []);
  for (const [index, member] of view.members.entries()) {
    member.words = view.words[index];
    member.start = startOf(member, before.get(member.name), now);
  }
  view.members.sort(inOrder);
  updateEvents(view, before, now, endsGap);
  shownBase = base;
  set({ view, at: now, now, lost: false });
}

let timer;
let due = Infinity;
let asking = false;
let changed = false;

/** Requests the view after `delay`, or earlier if that is already planned. */
function refresh(delay) {
  if (base === null) return;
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
  const wasListening = isListening;
  let tookMs = 0;
  try {
    const view = await get("/page/view", VIEW_TIMEOUT_MS);
    tookMs = performance.now() - started;
    // However many members die in a row, the view waits only once.
    const waits = held.size > 0 && Date.now() - state.at <= VIEW_EVERY + RESTART_GRACE;
    if (asked === base && !waits) receive(view, wasListening);
  } catch {
    if (asked === base) set({ lost: true });
  }
  asking = false;
  // Large views take longer, and are requested less often, but often enough to stay current.
  const settle = Math.min(SETTLE + 5 * tookMs, VIEW_EVERY);
  const busy = state.lost || gap || Date.now() - state.events[0]?.at < BUSY;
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

let reconnection;

function listen() {
  if (base === null) return;
  source?.close();
  clearTimeout(reconnection);
  isListening = false;
  openGap();
  if (newerTabs.size >= STREAMS_MAX) {
    source = null;
    markGap("events may be missing from here on: newer tabs have the connections to the node");
    return refresh(0);
  }
  source = new EventSource(`${base}/v1/events?failed_within=0s`);
  let hasBegun = false;
  // The browser resumes a broken stream. The node then sends the missed events, or a snapshot if it cannot.
  source.addEventListener("open", () => {
    isListening = hasBegun;
  });
  source.addEventListener("snapshot", ({ data }) => {
    const { missed, at_ms } = JSON.parse(data);
    ahead = Date.now() - at_ms;
    if (missed) markGap(`${missed} events are missing here: this page did not read them in time`);
    else if (hasBegun || gap?.brokenAt) markGap();
    hasBegun = isListening = true;
    heardAt = Date.now();
    refresh(0);
  });
  for (const kind of Object.keys(TONES)) {
    source.addEventListener(kind, ({ data, lastEventId }) => {
      const received = JSON.parse(data);
      const { at_ms, event, member, name = member?.name } = received;
      const text = textOf(received);
      heardAt = Date.now();
      showOrHold({ key: lastEventId, at: at_ms + ahead, event, text, member: name }, member?.accusation?.reason);
    });
  }
  source.addEventListener("error", () => {
    isListening = false;
    openGap();
    gap.brokenAt ??= Date.now();
    refresh(0);
    // The browser reconnects by itself unless the agent refused the request.
    if (source.readyState === EventSource.CLOSED) reconnection = setTimeout(listen, 3_000);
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
  if (base === null || document.hidden || !wanted || Date.now() - linksAt < every) return;
  linksAt = Date.now();
  const asked = base;
  try {
    const answer = await get("/v1/links", 9_000);
    if (asked !== base) return;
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
    const isLost = error instanceof NoAnswer;
    const silence = `${state.view.node} does not answer, so this page cannot ask ${name}`;
    peer = { name, problem: isLost ? silence : error.message };
    // The note must not outlast the node's return.
    if (isLost) peerAt = 0;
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
