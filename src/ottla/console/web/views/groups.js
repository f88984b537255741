// All consumer groups and share groups, those that are furthest behind first.

import { run } from "../api.js";
import { badge, h, panel, stack } from "../dom.js";
import { count } from "../format.js";
import { table } from "../table.js";
import { BEHIND } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Group } from "../reports" */

/**
 * Kafka calls a group without members "Empty", which for a queue would suggest that no job waits.
 * @param {{ state: string, type: string, lag: number | null }} group
 */
export function groupState({ state, type, lag }) {
  if (type === "share" && state === "Empty") return badge("No workers", lag ? "warn" : "dim");
  return badge(state, state === "Stable" ? "good" : state === "Empty" ? "dim" : "warn");
}

/** @param {Place} place */
export function groups(place) {
  const list = table((/** @type {Group} */ row) => row.group, [
    ...BEHIND,
    { title: "Type", value: (row) => (row.type === "share" ? "Queue" : row.type && "Consumer group"), wide: true },
    { title: "State", value: (row) => row.state, show: (row) => groupState(row), wide: true },
    { title: "Members", value: (row) => row.members, number: count, wide: true },
    { title: "Messages/s", value: (row) => row.records_out, number: count, wide: true },
  ], { empty: "There are no consumer groups or queues that you may see.", filter: "Filter groups" });
  return stack(h("h1", {}, "Consumer groups and queues"), panel(place, { command: "ottla top groups --sort lag" }, async () => {
    const { groups: all = [], warnings } = await run("top", ["groups"]);
    list.set(all.sort((a, b) => (b.lag ?? 0) - (a.lag ?? 0)));
    return warnings;
  }, list.node));
}
