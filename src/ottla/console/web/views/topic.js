// One topic: its messages, history, partitions, settings, readers and producers.

import { commandLine, isDenial, run, user } from "../api.js";
import { dialog } from "../dialog.js";
import { button, facts, fill, h, href, link, panel, row, sentence, stack, tabs } from "../dom.js";
import { field } from "../form.js";
import { bytes, count, time } from "../format.js";
import { table } from "../table.js";
import { PARTITION, REPLICATION, TRAFFIC, kinds, measured, since, sizeOf } from "./columns.js";
import { historyPanel } from "./history.js";
import { messages } from "./messages.js";
import { produce } from "./produce.js";
import { topicSettings } from "./settings.js";

/** @import { Command } from "../dialog.js" */
/** @import { Place } from "../dom.js" */
/** @import { Lag, Log, Partition, Producer } from "../reports" */
/** @import { Measured } from "./columns.js" */

const RESTORABLE = "You can restore the topic from the Topics page only if the cluster keeps deleted topics (delete.topic.retention.ms).";

/**
 * @param {Place} place
 * @param {string} name
 */
function partitions(place, name) {
  const list = table((/** @type {Measured & Omit<Partition, "bytes">} */ one) => one.partition, [
    PARTITION,
    ...REPLICATION,
    { title: "Start offset", value: (one) => one.log_start_offset, number: count, wide: true },
    { title: "End offset", value: (one) => one.high_watermark, number: count, wide: true },
    ...TRAFFIC,
  ], { empty: "" });
  const tiers = table((/** @type {Partition} */ one) => one.partition, [
    PARTITION,
    { title: "Local size", value: (one) => one.bytes, number: bytes },
    { title: "Remote size", value: (one) => one.remote_bytes, number: bytes },
    { title: "Local from offset", value: (one) => one.local_start_offset, number: count, wide: true },
    { title: "Uploaded below offset", value: (one) => one.remote_end_offset, number: count, wide: true },
  ], { empty: "" });
  const tiering = h("div", { hidden: true }, stack(h("h2", {}, "Tiered storage"), tiers.node));
  let present = 0;
  const grow = () => dialog({ title: `Add partitions to ${name}`, action: "Add" }, [
    h("p", {}, present > 0 && `The topic has ${count(present)} now. `, "Producers will send existing keys to other partitions. You cannot remove partitions later."),
    field("New number of partitions", "count", { type: "number", min: 1, required: true }),
  ], async (value, { change }) => {
    const { topics: [outcome] } = await change("topic alter", [name], { partitions: value("count") });
    if (outcome?.status === "unchanged") throw new Error(`The topic already has ${value("count")} partitions. Enter the new total.`);
  });
  return panel(place, { command: commandLine("topic describe", [name]), actions: [user.may_change && button("Add partitions", grow)] }, async () => {
    const [described, top] = await Promise.allSettled([run("topic describe", [name]), run("top", ["partitions", name])]);
    const logs = top.status === "fulfilled" ? (top.value.partitions ?? []) : [];
    if (described.status === "rejected") {
      // A user who may not read the topic's settings still sees its leaders and rates.
      const known = logs.map((log) => ({ ...log, partition: log.partition ?? 0, leader: log.leader ?? null, replicas: [], isr: [], log_start_offset: null, high_watermark: null }));
      if (known.length > 0) list.set(known.sort((a, b) => a.partition - b.partition));
      if (top.status === "fulfilled" && known.length > 0 && isDenial(described.reason)) return top.value.warnings;
      throw described.reason;
    }
    present = described.value.topics[0].partitions.length;
    const traffic = new Map(logs.map((log) => [log.partition, log]));
    list.set(described.value.topics[0].partitions.map((one) => ({ ...traffic.get(one.partition), ...one, bytes: one.bytes ?? traffic.get(one.partition)?.bytes })));
    const tiered = described.value.topics[0].partitions.filter((one) => one.remote_bytes !== undefined);
    tiers.set(tiered);
    tiering.hidden = tiered.length === 0;
    if (top.status === "rejected") throw top.reason;
    return top.value.warnings;
  }, list.node, tiering);
}

/**
 * @param {Place} place
 * @param {string} name
 */
function consumers(place, name) {
  const list = table((/** @type {Lag} */ lag) => `${lag.partition} ${lag.group}`, [
    { title: "Group", value: (lag) => lag.group, show: (lag) => link(lag.group, "groups", lag.group) },
    PARTITION,
    { title: "Lag", value: (lag) => lag.lag, number: count },
    { title: "Behind since", value: (lag) => lag.behind_ms, show: since, number: count },
  ], { empty: "No group that you may see has an offset in this topic." });
  return panel(place, { command: "ottla top lag", pause: 5000 }, async () => {
    const { lag = [], warnings } = await run("top", ["lag"]);
    list.set(lag.filter(({ topic }) => topic === name));
    return warnings;
  }, list.node);
}

/**
 * @param {Place} place
 * @param {string} name
 */
function producers(place, name) {
  const list = table((/** @type {Producer} */ one) => `${one.partition} ${one.producer_id}`, [
    PARTITION,
    { title: "Producer id", value: (one) => one.producer_id, number: String },
    { title: "Epoch", value: (one) => one.epoch, number: count, wide: true },
    { title: "Last write", value: (one) => one.last_timestamp_ms, number: time },
    { title: "Open transaction from", value: (one) => one.start_offset, number: count },
  ], { empty: "No idempotent or transactional producer has written here lately." });
  return panel(place, { command: commandLine("producer list", [name]), pause: 5000 }, async () => list.set((await run("producer list", [name])).producers), list.node);
}

/**
 * Asks for the topic's name before its messages are removed.
 * @param {string} name
 * @param {string} action
 * @param {string} effect
 * @param {Command} doomed
 * @param {() => unknown} afterwards
 */
function confirmed(name, action, effect, doomed, afterwards) {
  const fields = () => [h("p", {}, effect), field("Type the topic's name", "name", { required: true })];
  return button(action, () => dialog({ title: `${action} ${name}?`, action, danger: true, doomed }, fields(), async (value, { destroy }) => {
    if (value("name") !== name) throw new Error("That is not this topic's name.");
    await destroy(...doomed);
    afterwards();
  }), "danger");
}

/** @param {string} name */
const writeActions = (name) => [
  button("Produce", () => produce(name), "primary"),
  confirmed(name, "Empty", "This deletes every message in the topic, and you cannot undo it. The topic keeps its settings and partitions.",
    ["topic trim", [name]], () => dispatchEvent(new Event("emptied"))),
];

/** @param {string} name */
const deleteAction = (name) => confirmed(name, "Delete", name.startsWith("__") ? "" : RESTORABLE, ["topic delete", [name]], () => (location.hash = href("topics")));

/** @param {Partial<Log>} log */
function whyReadOnly({ mirror, restoring }) {
  if (mirror !== undefined) return ["The mirror ", link(mirror, "mirrors", mirror), ...sentence(" copies this topic from another cluster, which may have newer messages. `ottla mirror promote` makes the topic writable.")];
  return restoring && "This topic is being restored from a backup. Until the restore completes, it lacks messages and rejects writes.";
}

const charts = (/** @type {Place} */ place, /** @type {string} */ name) => historyPanel(place, "topic", name);

const PARTS = new Map(Object.entries({ messages, history: charts, partitions, settings: topicSettings, consumers, producers }));

/**
 * @param {Place} place
 * @param {string} name
 */
export function topic(place, name) {
  const part = PARTS.has(place.path[2] ?? "") ? String(place.path[2]) : "messages";
  const figures = facts("inline");
  const [marks, origin, writes] = [row(), h("p", { class: "dim", hidden: true }), writeActions(name)];
  const actions = row(writes, deleteAction(name));
  const content = stack(tabs(["topics", name], ["Messages", "History", "Partitions", "Settings", "Consumers", "Producers"], part), PARTS.get(part)?.(place, name));
  async function look() {
    const { topics = [], warnings, facts } = await run("top", ["topics", name]);
    const isAbsent = facts.absent_topics.includes(name);
    for (const node of [actions, figures.node, content]) node.hidden = isAbsent;
    /** @type {Partial<Log>} */
    const log = topics[0] ?? {};
    figures.set({
      Messages: measured([log], (one) => one.offsets, count), Size: measured([log], sizeOf, bytes),
      ...(log.remote_bytes !== undefined && { "On disk": measured([log], (one) => one.bytes, bytes), "In the object store": measured([log], () => log.remote_bytes, bytes) }),
      "Messages/s": count(log.records_in), "In/s": bytes(log.bytes_in), "Out/s": bytes(log.bytes_out),
    });
    const reason = whyReadOnly(log);
    fill(marks, kinds(log));
    fill(origin, reason);
    origin.hidden = !reason;
    for (const action of writes) action.hidden = Boolean(reason);
    return warnings;
  }
  figures.set({ Messages: count(null) });
  const summary = panel(place, {}, look, origin, figures.node);
  summary.classList.remove("panel");
  return stack(
    row(h("div", { class: "row title" }, h("h1", {}, name), marks), user.may_change && actions),
    summary,
    content,
  );
}
