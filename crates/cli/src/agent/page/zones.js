// Numbers of members as bars, for the whole cluster and by zone.

import { h, s } from "./dom.js";
import { statusOf } from "./words.js";

/** The parts of a zone's bar: the word for each tone. */
const PARTS = { failed: "down", suspect: "suspect", strained: "unreachable", alive: "up" };

/** A bar with a part for each status. `parts` are pairs of a status and a number. */
export function bar(parts) {
  const all = parts.reduce((sum, [, number]) => sum + number, 0);
  let x = 0;
  const rects = parts.map(([status, number]) => {
    // One member in a thousand must still be seen.
    const width = number && Math.max(1.5, (100 * number) / all);
    x += width;
    return number > 0 && s("rect", { class: status, x: x - width, width: width - 0.5, height: 1 });
  });
  return s(
    "svg",
    { class: "share", viewBox: `0 0 ${x - 0.5} 1`, preserveAspectRatio: "none", "aria-hidden": "true" },
    rects,
  );
}

/** The members of each zone, for clusters too large for a ring. */
export function zones(members) {
  const items = [...Map.groupBy(members, ({ zone }) => zone)].map(([zone, inside]) => {
    const parts = Object.entries(PARTS).map(([status, word]) => [
      status,
      inside.filter((member) => statusOf(member) === word && !member.words.replaced).length,
    ]);
    const words = parts.filter(([, number]) => number).map(([status, number]) => `${number} ${PARTS[status]}`);
    return h(
      "li",
      { key: `zone ${zone}` },
      h("span", null, zone || (members.some((member) => member.zone) ? "no zone" : "all members")),
      h("span", null, words.join(", ")),
      bar(parts),
    );
  });
  return h("ul", { class: "zones" }, items);
}
