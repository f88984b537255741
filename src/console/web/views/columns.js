// Columns that several views have.

import { badge, h, link } from "../dom.js";
import { bytes, count, duration, time } from "../format.js";

/** @import { Column } from "../table.js" */
/** @import { Group, Lag, Log, Partition } from "../reports" */

/** @type {Column<{ topic: string }>} */
export const TOPIC = { title: "Topic", value: (row) => row.topic, show: (row) => link(row.topic, "topics", row.topic) };

/** @type {Column<{ partition?: number }>} */
export const PARTITION = { title: "Partition", value: (row) => row.partition, number: String };

/** @type {Column<Partial<Log>>[]} */
export const TRAFFIC = [
  { title: "Size", value: (row) => row.bytes, number: bytes },
  { title: "Messages/s", value: (row) => row.records_in, number: count },
  { title: "In/s", value: (row) => row.bytes_in, number: bytes, wide: true },
  { title: "Out/s", value: (row) => row.bytes_out, number: bytes, wide: true },
];

/** @param {{ topic: string, partition?: number }} row */
export const partitionKey = (row) => `${row.topic}-${row.partition}`;

/**
 * When the first unread record was written.
 * @param {Lag | null | undefined} lag
 */
export function since(lag) {
  if (!lag?.lag || lag.behind_ms === null) return "\u2013";
  const at = time(Date.now() - lag.behind_ms);
  return [`${duration(lag.behind_ms)} ago`, h("span", { class: "dim wide" }, ` ${lag.behind_ms < 864e5 ? at.slice(11, 16) : at.slice(0, 16)}`)];
}

/** @type {Column<Group>[]} */
export const BEHIND = [
  { title: "Group", value: (row) => row.group, show: (row) => link(row.group, "groups", row.group) },
  { title: "Lag", value: (row) => row.lag, number: count },
  { title: "Behind since", value: (row) => row.worst?.behind_ms, show: (row) => since(row.worst), number: count },
  { title: "Slowest partition", show: ({ worst }) => (worst ? link(partitionKey(worst), "topics", worst.topic, "partitions") : "\u2013") },
];

/** @param {number | null | undefined} id */
export const brokerLink = (id) => (id === null || id === undefined ? h("span", { class: "bad" }, "none") : link(id, "brokers", id));

/** @param {Partition} partition */
function inSync({ leader, isr, replicas, under_replicated: isUnderReplicated }) {
  if (leader === null) return badge("no leader", "bad");
  if (replicas.length === 0) return "\u2013";
  if (isUnderReplicated) return badge(`only ${isr.join(", ")}`, "warn");
  return replicas.every((id) => isr.includes(id)) ? "all" : isr.join(", ");
}

/** @type {Column<Partition>[]} */
export const REPLICATION = [
  { title: "Leader", value: (one) => one.leader, show: (one) => brokerLink(one.leader), number: count },
  { title: "Replicas", value: (one) => one.replicas.join(", "), wide: true },
  { title: "In sync", value: (one) => one.isr.length, show: inSync },
];
