// Short names, for the ring and the matrix.

import { state } from "./store.js";

/** Longest text that is shown in full. */
const LENGTH_MAX = 14;

/** The length of what all names begin with, up to a separator. */
function sharedStart([first, ...others]) {
  let length = 0;
  while (length < first.length && others.every((name) => name[length] === first[length])) length++;
  return others.length ? first.slice(0, length).search(/[^-.]*$/) : 0;
}

const reversed = (text) => [...text].reverse().join("");

/** The label of each member of `view`. */
let cached = { view: null, labels: new Map() };

/** Text without its middle. */
export const clipped = (text) => (text.length > LENGTH_MAX ? `${text.slice(0, 6)}…${text.slice(-7)}` : text);

/** Pairs of name and label. A long name loses what it shares with all others, such as a domain. */
function shortened(names) {
  const [start, end] = [sharedStart(names), sharedStart(names.map(reversed))];
  return names.map((name) => {
    if (name.length <= LENGTH_MAX) return [name, name];
    const host = name.slice(0, name.length - end);
    return [name, clipped((host.length > LENGTH_MAX && host.slice(start)) || host)];
  });
}

/** The groups of names that have the same label. */
function collisions(labels) {
  const groups = new Map([...labels.values()].map((label) => [label, []]));
  for (const [name, label] of labels) groups.get(label).push(name);
  return [...groups.values()].filter((names) => names.length > 1);
}

/** Names with the same label are shortened among themselves. If that does not help, they are shown in full. */
function distinctLabels(names) {
  const labels = new Map(names.length ? shortened(names) : []);
  for (const [name, label] of collisions(labels).flatMap(shortened)) labels.set(name, label);
  for (const name of collisions(labels).flat()) labels.set(name, name);
  return labels;
}

/** A label that no other member has. */
export function short(name) {
  if (name.length <= LENGTH_MAX) return name;
  const { view } = state;
  if (cached.view !== view) cached = { view, labels: distinctLabels(view.members.map(({ name }) => name)) };
  return cached.labels.get(name) ?? name;
}
