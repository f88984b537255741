// Mirrors of other clusters: their lag, and anything that has stopped.

import { commandLine, run } from "../api.js";
import { badge, facts, fill, h, link, notice, panel, sentence, stack } from "../dom.js";
import { bytes, clip, count, duration, time } from "../format.js";
import { table } from "../table.js";
import { PARTITION, TOPIC, partitionKey } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Column } from "../table.js" */
/** @import { MirrorLag, MirrorSummary, MirroredPartition, OffsetRange } from "../reports" */

/** @typedef {MirroredPartition & { topic: string }} Row */

const REMARKS_MAX = 20;
const NAMES_MAX = 5;

/** @type {Record<string, "good" | "bad" | "dim">} */
const KINDS = { running: "good", mirroring: "good", stopped: "bad", promoted: "dim" };
const stateBadge = (/** @type {string} */ state) => badge(state, KINDS[state] ?? "warn");

/** @param {{ state: string, healthy: boolean }} mirror */
const condition = ({ state, healthy }) => h("span", {}, stateBadge(state), !healthy && [" ", badge("unhealthy", "bad")]);

/** @param {{ standby: boolean }} mirror */
const kind = ({ standby }) => (standby ? "standby" : "mirror");

/** @type {Column<MirrorLag>[]} */
const LAG = [
  { title: "Lag", value: (one) => one.lag, number: count },
  { title: "Behind", value: (one) => one.lag_ms, number: duration },
];

/** @param {Place} place */
export function mirrors(place) {
  const list = table((/** @type {MirrorSummary} */ one) => one.name, [
    { title: "Mirror", value: (one) => one.name, show: (one) => link(one.name, "mirrors", one.name) },
    { title: "State", value: (one) => one.state, show: condition },
    { title: "Kind", value: kind, wide: true },
    { title: "Source", value: (one) => one.source.join(", "), wide: true },
    { title: "Topics", value: (one) => one.topics, number: count, wide: true },
    ...LAG,
  ], { empty: "This cluster has no mirrors." });
  const about = h("p", { class: "dim" }, sentence("A mirror copies topics from a Kafka or ottla cluster with the same offsets. Start one with `ottla mirror create`."));
  const look = async () => list.set((await run("mirror list")).mirrors);
  return stack(h("h1", {}, "Mirrors"), about, panel(place, { command: "ottla mirror list", pause: 3000 }, look, list.node));
}

/**
 * One line for each reason, with the partitions that share it.
 * @param {Row[]} rows
 * @param {string} state
 */
function reasons(rows, state) {
  /** @type {Map<string, string[]>} */
  const byReason = new Map();
  for (const one of rows) {
    if (one.state !== state || !one.reason) continue;
    if (!byReason.has(one.reason)) byReason.set(one.reason, []);
    byReason.get(one.reason)?.push(partitionKey(one));
  }
  return [...byReason].map(([reason, names]) => `${firstOf(names, NAMES_MAX).join(", ")}: ${reason}`);
}

/**
 * @param {string[]} all
 * @param {number} most
 */
const firstOf = (all, most) => (all.length > most ? [...all.slice(0, most), `and ${count(all.length - most)} more`] : all);

/**
 * @param {string} title
 * @param {string[]} lines
 */
const remarks = (title, lines) => lines.length > 0 && [h("strong", {}, title), h("ul", {}, firstOf(lines, REMARKS_MAX).map((line) => h("li", {}, sentence(clip(line, 2000)))))];

/**
 * @param {string} topic
 * @param {OffsetRange[]} all
 */
const ranges = (topic, all) => all.map(({ partition, start, end }) => `${topic}-${partition}: offsets ${count(start)} to ${count(end - 1)}`);

/**
 * @param {Place} place
 * @param {string} name
 */
export function mirror(place, name) {
  const figures = facts();
  const source = h("p", { class: "dim" });
  const problems = notice();
  const waiting = h("div", { class: "notice warn" });
  const notes = h("div", { class: "notice dim" });
  const list = table((/** @type {Row} */ one) => partitionKey(one), [
    TOPIC,
    PARTITION,
    { title: "State", value: (one) => one.state, show: (one) => stateBadge(one.state) },
    { title: "End offset", value: (one) => one.end_offset, number: count, wide: true },
    { title: "At the source", value: (one) => one.source_end_offset, number: count, wide: true },
    ...LAG,
  ], { empty: "This mirror has no topics yet. It copies only the matching topics that its login may describe at the source.", filter: "Filter by topic or state" });

  async function look() {
    const [status] = (await run("mirror status", [name])).mirrors;
    const { topics, options } = status;
    const rows = topics.flatMap((topic) => topic.partitions.map((one) => ({ ...one, topic: topic.name })));
    fill(source,
      `The source is ${clip(options.source.join(", "))}.`,
      options.throttle !== null && ` Each broker fetches at most ${bytes(options.throttle)}/s.`,
      status.synced_at_ms !== null && ` The last complete sync was at ${time(status.synced_at_ms)}.`);
    figures.set({
      State: condition(status), Kind: kind(status), Complete: status.complete ? "yes" : "no", Lag: count(status.lag), Behind: duration(status.lag_ms),
      Topics: count(topics.length), ...(status.state === "running" && status.problems.length === 0 && { Groups: count(status.groups), ACLs: count(status.acls), Quotas: count(status.quotas) }),
      ...(status.users !== null && { Users: count(status.users) }),
    });
    fill(problems,
      remarks("Problems", status.problems),
      remarks("Records that the copy has lost, and that the mirror fetches again", rows.flatMap((one) => ranges(one.topic, one.missing))),
      remarks("Records that the source deleted before they were copied", status.missed),
      remarks("Stopped partitions", reasons(rows, "stopped")),
      remarks("Late writes: the source has records that the promoted topics lack", topics.flatMap((topic) => ranges(topic.name, topic.late_writes))));
    fill(waiting, remarks("Waiting partitions", reasons(rows, "waiting")), remarks("Differences that the mirror does not copy", status.differences));
    fill(notes, remarks("Notes", status.notes), remarks("Records that the reversal set aside", topics.flatMap((topic) => ranges(topic.name, topic.set_aside))));
    list.set(rows);
  }

  const command = commandLine("mirror status", [name], { partitions: true });
  return stack(h("h1", {}, clip(name)), source, problems, waiting, panel(place, { command, pause: 3000 }, look, figures.node, list.node), notes);
}
