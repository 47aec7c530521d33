// The recorded views of a run: what they are at any time, and what happened in them. history.rs writes the format.

import { ranges } from "../../../agent/page/groups.js";
import { STATUS } from "../../../agent/page/words.js";

/**
 * @typedef {[at_ms: number, name: string, words: string]} Verdict
 * @typedef {{duration_ms: number, step_ms: number, labels: string[], members: string[], observers: string[],
 *   frames: number[][], verdicts: Verdict[], updates: import("./spread.js").Update[]}} History
 * @typedef {import("../../../agent/page/groups.js").Look} Look
 * @typedef {{at_ms: number, until_ms?: number | null, tone: string, text: string, members?: string[]}} Mark
 */

const STATUSES = ["alive", "suspect", "failed", "left"];
const SERVING = [null, "starting", "draining", "not serving"];
const LOOKS = STATUSES.map((tone) => ({ tone, text: /** @type {Record<string, string>} */ (STATUS)[tone] }));
const UNKNOWN = { tone: "none", text: "unknown" };

/** @param {number} state */
const decode = (state) => ({
  status: (state - 1) % 4,
  serving: ((state - 1) >> 2) % 4,
  unreachable: ((state - 1) >> 4) % 2 === 1,
  tags: (state - 1) >> 5,
});

/** The views at one time. */
export class Views {
  /** @param {History} history */
  constructor(history) {
    const { members, observers } = history;
    this.history = history;
    this.cells = new Uint32Array(members.length * observers.length);
    /** By observer: how many members it lists. */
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
      for (const numbers of [this.cells, this.listed, ...this.counts]) numbers.fill(0);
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
    const [member, observer] = [Math.floor(cell / this.listed.length), cell % this.listed.length];
    const { status, serving } = decode(state);
    this.listed[observer] += sign;
    this.counts[member][status] += sign;
    if (serving > 0) this.counts[member][STATUSES.length] += sign;
  }

  /** The observers that run, by number. */
  running() {
    return [...this.listed.keys()].filter((observer) => this.listed[observer] > 0);
  }

  /** @returns {Look} What an observer says about a member. */
  look(/** @type {number} */ observer, /** @type {number} */ member) {
    const stateAt = (/** @type {number} */ row) => (row < 0 ? 0 : this.cells[member * this.listed.length + row]);
    if (stateAt(observer) === 0) return UNKNOWN;
    const { status, serving, unreachable, tags } = decode(stateAt(observer));
    if (status === 0 && unreachable) return { tone: "strained", text: "unreachable" };
    const own = stateAt(this.own[member]);
    const outdated = own > 0 && decode(own).status === 0 && decode(own).tags !== tags;
    const remark = status === 0 ? (SERVING[serving] ?? (outdated ? "old tags" : null)) : null;
    return remark ? { tone: "strained", text: remark } : LOOKS[status];
  }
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
 * @returns {Mark[]} Its events.
 */
export function survey(history) {
  const views = new Views(history);
  /** @type {Mark[]} */
  const events = [];
  // The members that get an event once every view shows them as up.
  const awaited = new Set(history.members);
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
  }
  return events;
}
