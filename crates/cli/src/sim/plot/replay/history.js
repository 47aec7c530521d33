// The recorded views of a run: what they are at any time, and what happened in them. history.rs writes the format.

import { ranges } from "../../../agent/page/groups.js";
import { STATUS } from "../../../agent/page/words.js";

/**
 * @typedef {[at_ms: number, name: string, words: string]} Verdict
 * @typedef {[at_ms: number, member: number, status: number, accuser: number]} Accusation
 * @typedef {{duration_ms: number, step_ms: number, labels: string[], members: string[], observers: string[],
 *   frames: number[][], accusations: Accusation[], verdicts: Verdict[],
 *   updates: import("./spread.js").Update[]}} History
 * @typedef {import("../../../agent/page/groups.js").Look} Look
 * @typedef {{at_ms: number, until_ms?: number | null, tone: string, text: string, members?: string[]}} Mark
 */

const STATUSES = ["alive", "suspect", "failed", "left"];
const SERVING = [null, "starting", "draining", "not serving"];
const LOOKS = STATUSES.map((tone) => ({ tone, text: /** @type {Record<string, string>} */ (STATUS)[tone] }));
/** @type {Record<number, string>} By status: the words for the events that have an accuser. */
const ACCUSED = { 1: "first suspected", 2: "first declared down" };
const UNKNOWN = { tone: "none", text: "unknown" };

/** @param {number} state */
const decode = (state) => ({
  status: (state - 1) % 4,
  serving: ((state - 1) >> 2) % 4,
  unreachable: ((state - 1) >> 4) % 2 === 1,
  tags: (state - 1) >> 5,
});

/** Of a large cluster, only every n-th node is an observer. Returns n. */
export const sampleStep = (/** @type {History} */ { labels, observers }) => Math.max(1, labels.indexOf(observers[1]));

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

  /**
   * @param {number} at_ms
   * @param {(member: number, observer: number) => void} [onDrop] Called when a view drops a member that is not live.
   */
  seek(at_ms, onDrop) {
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
          if (frame[index + 2] === 0 && decode(this.cells[cell]).status >= 2) {
            onDrop?.(Math.floor(cell / this.listed.length), cell % this.listed.length);
          }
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
  if (begins(1)) yield ["suspect", ACCUSED[1]];
  if (begins(2)) yield ["failed", ACCUSED[2]];
  if (begins(3)) yield ["left", "first seen to leave"];
  if (begins(4)) yield ["strained", "first seen not serving"];
  if (before[0] + before[1] > 0 && now[0] + now[1] === 0 && now[2] + now[3] > 0) {
    yield [now[2] > 0 ? "failed" : "left", "not live in any view"];
  }
}

/** The words for a member that the last view with its failure or leave has dropped. */
function forgotten(/** @type {Views} */ views, /** @type {number} */ member) {
  const running = views.running();
  const unaware = running.filter((observer) => views.look(observer, member) === UNKNOWN);
  if (unaware.length === running.length) return "forgotten in every view";
  const names = unaware.map((observer) => views.history.observers[observer]);
  return `forgotten by ${ranges(names, sampleStep(views.history))}`;
}

/** @returns {Mark[]} The times at which the views become equal. */
function agreements(/** @type {History} */ { verdicts }) {
  return verdicts
    .filter(([, name]) => name === "converged")
    .map(([at_ms], index) => ({ at_ms, tone: "alive", text: `All views are equal${index > 0 ? " again" : ""}` }))
    .filter(({ at_ms }) => at_ms > 0);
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
    /** @type {[member: number, observer: number][]} */
    const drops = [];
    views.seek(at_ms, (member, observer) => drops.push([member, observer]));
    // An observer that has stopped has no view, and so has forgotten nobody.
    const dropped = new Set(drops.filter(([, observer]) => views.listed[observer] > 0).map(([member]) => member));
    const accusations = history.accusations.filter(([at]) => at === at_ms);
    const running = views.running();
    /** @type {Map<string, {tone: string, members: string[], accusers: Set<number>}>} */
    const found = new Map();
    for (const [member, name] of history.members.entries()) {
      const now = views.counts[member];
      const happened = [...news(before[member], now)];
      if (dropped.has(member) && now[2] + now[3] === 0) {
        happened.push([before[member][2] > 0 ? "failed" : "left", forgotten(views, member)]);
      }
      if (now[1] + now[2] + now[3] > 0) awaited.add(name);
      else if (now[0] > 0 && now[0] === running.length && awaited.delete(name)) happened.push(["alive", "up in every view"]);
      for (const [tone, words] of happened) {
        const event = found.get(words) ?? { tone, members: [], accusers: new Set() };
        found.set(words, event);
        event.members.push(name);
        for (const [, accused, status, accuser] of accusations) {
          if (accused === member && ACCUSED[status] === words) event.accusers.add(accuser);
        }
      }
    }
    for (const [words, { tone, members, accusers }] of found) {
      const names = [...accusers].sort((a, b) => a - b).map((accuser) => history.members[accuser]);
      const by = names.length > 0 ? ` by ${ranges(names)}` : "";
      events.push({ at_ms, tone, members, text: `${ranges(members)} ${words}${by}` });
    }
  }
  return [...events, ...agreements(history)];
}
