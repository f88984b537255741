// One topic: its messages, partitions, settings, readers and producers.

import { commandLine, run, user } from "../api.js";
import { badge, button, facts, h, href, link, panel, row, stack, tabs } from "../dom.js";
import { destroyer, dialog, field } from "../form.js";
import { bytes, count, time } from "../format.js";
import { table } from "../table.js";
import { PARTITION, TRAFFIC, brokerLink, since } from "./columns.js";
import { messages } from "./messages.js";
import { produce } from "./produce.js";

/** @import { Place } from "../dom.js" */
/** @import { Lag, Log, Partition, Producer, Setting } from "../reports" */

/** Kafka's names for where a value comes from, nearest first. */
const SOURCES = new Map([
  ["DYNAMIC_TOPIC_CONFIG", "this topic"],
  ["DYNAMIC_BROKER_CONFIG", "the broker"],
  ["DYNAMIC_DEFAULT_BROKER_CONFIG", "the cluster"],
  ["STATIC_BROKER_CONFIG", "the node's start"],
  ["DEFAULT_CONFIG", "default"],
]);

/** @param {Partition} partition */
function state({ leader, isr, replicas }) {
  if (leader === null) return badge("no leader", "bad");
  if (replicas.length === 0) return "\u2013";
  return isr.length < replicas.length ? badge(`only ${isr.join(", ")}`, "warn") : "all";
}

/**
 * @param {Place} place
 * @param {string} name
 */
function partitions(place, name) {
  const list = table((/** @type {Omit<Partial<Log>, "leader" | "bytes"> & Partition & { bytes: number }} */ one) => one.partition, [
    PARTITION,
    { title: "Leader", value: (one) => one.leader, show: (one) => brokerLink(one.leader), number: count },
    { title: "Replicas", value: (one) => one.replicas.join(", "), wide: true },
    { title: "In sync", value: (one) => one.isr.length, show: state },
    { title: "First offset", value: (one) => one.log_start_offset, number: count, wide: true },
    { title: "End", value: (one) => one.high_watermark, number: count, wide: true },
    .../** @type {import("../table.js").Column<Omit<Partial<Log>, "leader">>[]} */ (TRAFFIC),
  ], { empty: "" });
  const grow = () => dialog({ title: `Add partitions to ${name}`, action: "Add" }, [
    h("p", {}, "Keys go to other partitions from then on. Partitions can't be taken away again."),
    field("Partitions in all", "count", { type: "number", min: 2, required: true }),
  ], (value) => run("topic alter", [name], { partitions: value("count") }));
  return panel(place, { command: commandLine("topic describe", [name]), actions: [user.may_change && button("Add partitions", grow)] }, async () => {
    const [described, top] = await Promise.allSettled([run("topic describe", [name]), run("top", ["partitions", name])]);
    const logs = top.status === "fulfilled" ? (top.value.partitions ?? []) : [];
    if (described.status === "rejected") {
      // Who may not see the topic's settings still sees its leaders and rates.
      const known = logs.map((log) => ({ ...log, partition: log.partition ?? 0, leader: log.leader ?? null, replicas: [], isr: [], log_start_offset: null, high_watermark: null }));
      if (known.length > 0) list.set(known.sort((a, b) => a.partition - b.partition));
      throw described.reason;
    }
    const traffic = new Map(logs.map((log) => [log.partition, log]));
    list.set(described.value.topics[0].partitions.map((one) => ({ ...traffic.get(one.partition), ...one, bytes: one.bytes ?? 0 })));
    if (top.status === "rejected") throw top.reason;
  }, list.node);
}

/**
 * @param {Place} place
 * @param {string} name
 */
function settings(place, name) {
  const rank = (/** @type {Setting} */ { source }) => [...SOURCES.keys()].indexOf(source);
  /** @param {string} key */
  function edit(key) {
    const value = current.find((setting) => setting.key === key)?.value ?? "";
    dialog({ title: `Set ${key}`, action: "Set" }, [field("Value", "value", { value })], (given) => run("topic alter", [name], { set: `${key}=${given("value")}` }));
  }
  /** @type {Setting[]} */
  let current = [];
  const reset = (/** @type {string} */ key) => destroyer("Reset", `Let ${key} follow the cluster again?`, () => run("topic alter", [name], { delete: key }));
  const list = table((/** @type {Setting} */ setting) => setting.key, [
    { title: "Setting", value: (setting) => setting.key },
    { title: "Value", value: (setting) => setting.value },
    { title: "Set by", value: rank, show: (setting) => h("span", { class: rank(setting) === 4 ? "dim" : "warn" }, SOURCES.get(setting.source) ?? setting.source) },
    { title: "", show: (setting) => user.may_change && [button("Edit", () => edit(setting.key)), " ", rank(setting) === 0 && reset(setting.key)] },
  ], { empty: "", filter: "Filter settings" });
  return panel(place, { command: commandLine("topic describe", [name], { configs: true }), pause: 5000 }, async () => {
    current = (await run("topic describe", [name])).topics[0].configs.sort((a, b) => rank(a) - rank(b));
    list.set(current);
  }, list.node);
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
  ], { empty: "No group has an offset in this topic." });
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

/** @param {string} name */
function remove(name) {
  const fields = [h("p", {}, "All its records go, and that can't be undone."), field("Type the topic's name", "name", { required: true })];
  dialog({ title: `Delete ${name}?`, action: "Delete", danger: true }, fields, async (value) => {
    if (value("name") !== name) throw new Error("That is not this topic's name.");
    await run("topic delete", [name]);
    location.hash = href("topics");
  });
}

const PARTS = new Map(Object.entries({ messages, partitions, settings, consumers, producers }));

/**
 * @param {Place} place
 * @param {string} name
 */
export function topic(place, name) {
  const part = PARTS.has(place.path[2] ?? "") ? String(place.path[2]) : "messages";
  const figures = facts();
  async function look() {
    const { topics: [log] = [], warnings } = await run("top", ["topics", name]);
    figures.set({ Size: bytes(log?.bytes), Offsets: count(log?.offsets), "Records/s": count(log?.records_in), "In/s": bytes(log?.bytes_in), "Out/s": bytes(log?.bytes_out) });
    return warnings;
  }
  figures.set({ Size: bytes(null) });
  return stack(
    row(h("h1", {}, name), user.may_change && [button("Produce", () => produce(name), "primary"), button("Delete", () => remove(name), "danger")]),
    panel(place, {}, look, figures.node),
    tabs(["topics", name], ["Messages", "Partitions", "Settings", "Consumers", "Producers"], part),
    PARTS.get(part)?.(place, name),
  );
}
