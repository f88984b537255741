// All consumer groups and share groups, those that are furthest behind first.

import { run } from "../api.js";
import { badge, h, panel, stack } from "../dom.js";
import { count } from "../format.js";
import { table } from "../table.js";
import { BEHIND } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Group } from "../reports" */

/** @param {string} state */
export const groupState = (state) => badge(state, state === "Stable" ? "good" : state === "Empty" ? "dim" : "warn");

/** @param {Place} place */
export function groups(place) {
  const list = table((/** @type {Group} */ row) => row.group, [
    ...BEHIND,
    { title: "State", value: (row) => row.state, show: (row) => groupState(row.state), wide: true },
    { title: "Members", value: (row) => row.members, number: count, wide: true },
    { title: "Messages/s", value: (row) => row.records_out, number: count, wide: true },
  ], { empty: "There are no consumer groups yet.", filter: "Filter groups" });
  return stack(h("h1", {}, "Consumer groups"), panel(place, { command: "ottla top groups --sort lag" }, async () => {
    const { groups: all = [], warnings } = await run("top", ["groups"]);
    list.set(all.sort((a, b) => (b.lag ?? 0) - (a.lag ?? 0)));
    return warnings;
  }, list.node));
}
