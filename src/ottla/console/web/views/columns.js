// Columns that several views have.

import { user } from "../api.js";
import { badge, h, href, link } from "../dom.js";
import { bytes, count, duration, time } from "../format.js";

/** @import { Column } from "../table.js" */
/** @import { Group, Lag, Log, Partition } from "../reports" */

/** @type {Column<{ topic: string }>} */
export const TOPIC = { title: "Topic", value: (row) => row.topic, show: (row) => link(row.topic, "topics", row.topic) };

/** @type {Column<{ partition?: number }>} */
export const PARTITION = { title: "Partition", value: (row) => row.partition, number: String };

/** @typedef {Partial<Omit<Log, "leader" | "remote_bytes">>} Measured */

/** The size of the records on the leaders' disks and in the object store. */
export const sizeOf = (/** @type {Measured} */ log) => log.total_bytes ?? log.bytes;

/**
 * A sum over partitions. If some of them could not be measured, it is a lower bound, or unknown.
 * @param {Measured[]} logs
 * @param {(log: Measured) => number | undefined} value
 * @param {(value: number | null) => string} format
 */
export function measured(logs, value, format) {
  const sum = logs.reduce((total, log) => total + (value(log) ?? 0), 0);
  const isPartial = logs.some((log) => log.leaderless || log.unreadable || value(log) === undefined);
  if (!isPartial) return format(sum);
  return sum > 0 ? `\u2265 ${format(sum)}` : format(null);
}

/**
 * The badges that say where a topic's records are stored, and who writes them.
 * @param {Partial<Log>} log
 */
export const kinds = ({ remote_bytes: remote, mirror, restoring }) => [
  remote !== undefined && badge("tiered", "dim"),
  mirror !== undefined && h("a", { href: href("mirrors", mirror) }, badge("mirrored", "dim")),
  restoring && badge("restoring", "warn"),
  (mirror !== undefined || restoring) && badge("read-only", "dim"),
].filter(Boolean);

/** @type {Column<Measured>[]} */
export const TRAFFIC = [
  { title: "Size", value: sizeOf, show: (row) => measured([row], sizeOf, bytes), number: bytes },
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
  { title: "Lag", value: (row) => row.lag, show: (row) => (row.unknown_partitions > 0 ? badge("unknown", "warn") : count(row.lag)), number: count },
  { title: "Behind since", value: (row) => row.worst?.behind_ms, show: (row) => since(row.worst), number: count },
  { title: "Slowest partition", show: ({ worst }) => (worst ? link(partitionKey(worst), "topics", worst.topic, "partitions") : "\u2013") },
];

/** @param {number | null | undefined} id */
export const brokerLink = (id) => (id === null || id === undefined ? h("span", { class: "bad" }, "none") : user.sees_cluster ? link(id, "brokers", id) : String(id));

/** @param {Omit<Partition, "bytes">} partition */
function inSync({ leader, isr, replicas, under_replicated: isUnderReplicated }) {
  if (leader === null) return badge("no leader", "bad");
  if (replicas.length === 0) return "\u2013";
  if (isUnderReplicated) return badge(`only ${isr.join(", ")}`, "warn");
  return replicas.every((id) => isr.includes(id)) ? "all" : isr.join(", ");
}

/** @type {Column<Omit<Partition, "bytes">>[]} */
export const REPLICATION = [
  { title: "Leader", value: (one) => one.leader, show: (one) => brokerLink(one.leader), number: count },
  { title: "Replicas", value: (one) => one.replicas.join(", "), wide: true },
  { title: "In sync", value: (one) => one.isr.length, show: inSync },
];
