// The recorded views of a run: what they are at any time, and what happened in them. history.rs writes the format.

/**
 * @typedef {{duration_ms: number, step_ms: number, nodes: number, members: string[], observers: string[],
 *   frames: number[][]}} History
 * @typedef {{status: string, remark: string | null}} Link
 * @typedef {{at_ms: number, until_ms?: number | null, tone: string, text: string, members?: string[]}} Mark
 */

const STATUSES = ["alive", "suspect", "failed", "left"];
const SERVING = [null, "starting", "draining", "not serving"];
const RANGES_MAX = 4;

/** @param {number} state */
const decode = (state) => ({ status: (state - 1) % 4, serving: ((state - 1) >> 2) % 4, tags: (state - 1) >> 4 });

/** The part of a cell in the hash of its row. Views are equal if their live members are. */
function hash(/** @type {number} */ member, /** @type {number} */ state) {
  if (state === 0 || decode(state).status > 1) return 0;
  let bits = Math.imul(member + 1, 0x9e3779b1) ^ Math.imul(state, 0x85ebca6b);
  bits = Math.imul(bits ^ (bits >>> 15), 0xc2b2ae35);
  return bits ^ (bits >>> 13);
}

/** The views at one time. */
export class Views {
  /** @param {History} history */
  constructor(history) {
    const { members, observers } = history;
    this.history = history;
    this.cells = new Uint32Array(members.length * observers.length);
    /** By observer: the hash of its view, and how many members it lists. */
    this.hashes = new Uint32Array(observers.length);
    this.listed = new Int32Array(observers.length);
    /** By member: how many observers give it each status, and then how many see it not serving. */
    this.counts = members.map(() => new Int32Array(STATUSES.length + 1));
    /** By member: its own row, or -1. */
    this.own = members.map((name) => observers.indexOf(name));
    this.applied = 0;
  }

  /** @param {number} at_ms */
  seek(at_ms) {
    const { frames } = this.history;
    if (this.applied > 0 && frames[this.applied - 1][0] > at_ms) {
      for (const numbers of [this.cells, this.hashes, this.listed, ...this.counts]) numbers.fill(0);
      this.applied = 0;
    }
    while (this.applied < frames.length && frames[this.applied][0] <= at_ms) {
      const frame = frames[this.applied++];
      for (let index = 1, cell = 0; index < frame.length; index += 3) {
        cell += frame[index];
        for (const end = cell + frame[index + 1]; cell < end; cell++) {
          this.#count(cell, -1);
          this.cells[cell] = frame[index + 2];
          this.#count(cell, 1);
        }
      }
    }
  }

  #count(/** @type {number} */ cell, /** @type {number} */ sign) {
    const state = this.cells[cell];
    if (state === 0) return;
    const [member, observer] = [Math.floor(cell / this.hashes.length), cell % this.hashes.length];
    const { status, serving } = decode(state);
    this.hashes[observer] += sign * hash(member, state);
    this.listed[observer] += sign;
    this.counts[member][status] += sign;
    if (serving > 0) this.counts[member][STATUSES.length] += sign;
  }

  /** The observers that run, by number. */
  running() {
    return [...this.listed.keys()].filter((observer) => this.listed[observer] > 0);
  }

  /** @returns {Link | undefined} What an observer says about a member, if it lists it. */
  link(/** @type {number} */ observer, /** @type {number} */ member) {
    const stateAt = (/** @type {number} */ row) => (row < 0 ? 0 : this.cells[member * this.hashes.length + row]);
    if (stateAt(observer) === 0) return undefined;
    const { status, serving, tags } = decode(stateAt(observer));
    const own = stateAt(this.own[member]);
    const outdated = own > 0 && decode(own).status === 0 && decode(own).tags !== tags;
    const remark = status === 0 ? (SERVING[serving] ?? (outdated ? "old tags" : null)) : null;
    return { status: STATUSES[status], remark };
  }
}

/** `n0-n4, n7 and 3 more`, of names in the order of the nodes. */
function ranges(/** @type {string[]} */ names) {
  /** @type {string[][]} */
  const runs = [];
  for (const [index, name] of names.entries()) {
    if (index > 0 && Number(name.slice(1)) === Number(names[index - 1].slice(1)) + 1) runs.at(-1)?.push(name);
    else runs.push([name]);
  }
  const shown = runs.slice(0, RANGES_MAX).map((run) => (run.length > 2 ? `${run[0]}-${run.at(-1)}` : run.join(", ")));
  const more = runs.slice(RANGES_MAX).flat().length;
  return shown.join(", ") + (more > 0 ? ` and ${more} more` : "");
}

/** The events about a member: the class and the words of each, for the counts before and after a frame. */
function* news(/** @type {Int32Array} */ before, /** @type {Int32Array} */ now) {
  const begins = (/** @type {number} */ index) => before[index] === 0 && now[index] > 0;
  if (begins(1)) yield ["suspect", "first suspected"];
  if (begins(2)) yield ["failed", "first declared down"];
  if (begins(3)) yield ["left", "first seen to leave"];
  if (begins(4)) yield ["strained", "first seen not serving"];
  if (before[0] + before[1] > 0 && now[0] + now[1] === 0 && now[2] + now[3] > 0) {
    yield [now[2] > 0 ? "failed" : "left", "not live in any view"];
  }
}

/**
 * Reads a whole run.
 * @param {History} history
 * @returns {{events: Mark[], splits: number[][]}} Its events, and the periods in which views differ.
 */
export function survey(history) {
  const views = new Views(history);
  /** @type {Mark[]} */
  const events = [];
  /** @type {number[][]} */
  const splits = [];
  // The members that some view has not shown as up since they last were up in all.
  const awaited = new Set(history.members);
  let differed = false;
  for (const [at_ms] of history.frames) {
    const before = views.counts.map((counts) => counts.slice());
    views.seek(at_ms);
    const running = views.running();
    /** @type {Map<string, {tone: string, members: string[]}>} */
    const found = new Map();
    for (const [member, name] of history.members.entries()) {
      const now = views.counts[member];
      const happened = [...news(before[member], now)];
      if (now[1] + now[2] + now[3] > 0) awaited.add(name);
      else if (now[0] > 0 && now[0] === running.length && awaited.delete(name)) happened.push(["alive", "up in every view"]);
      for (const [tone, words] of happened) {
        if (!found.has(words)) found.set(words, { tone, members: [] });
        found.get(words)?.members.push(name);
      }
    }
    for (const [words, { tone, members }] of found) events.push({ at_ms, tone, members, text: `${ranges(members)} ${words}` });
    const differ = new Set(running.map((observer) => views.hashes[observer])).size > 1;
    if (differ && !differed) splits.push([at_ms, history.duration_ms]);
    if (differed && !differ) {
      splits[splits.length - 1][1] = at_ms;
      events.push({ at_ms, tone: "alive", text: "All views are equal" });
    }
    differed = differ;
  }
  return { events, splits };
}
