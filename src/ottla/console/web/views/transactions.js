// Transactional ids, and transactions that hang.

import { commandLine, run, user } from "../api.js";
import { destroyer } from "../dialog.js";
import { badge, button, facts, fill, h, link, notice, panel, row, stack } from "../dom.js";
import { clip, count, duration, reason, time } from "../format.js";
import { table } from "../table.js";
import { PARTITION, TOPIC, brokerLink, partitionKey } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Producer, Transaction } from "../reports" */

/** @param {string} state */
const stateBadge = (state) => badge(state, state === "Ongoing" ? "good" : state.startsWith("Prepare") ? "warn" : "dim");

/** The search opens every log, so it runs on request only. */
function hanging() {
  const trouble = notice();
  const abort = (/** @type {Producer} */ { topic, partition, start_offset }) => destroyer("Abort", `Abort the transaction at offset ${start_offset} of ${topic}-${partition}?`,
    ["txn abort", [], { topic, partition, "start-offset": start_offset ?? undefined }], () => void search());
  const list = table((/** @type {Producer} */ one) => `${partitionKey(one)} ${one.start_offset}`, [
    TOPIC,
    PARTITION,
    { title: "From offset", value: (one) => one.start_offset, number: count },
    { title: "Last write", value: (one) => one.last_timestamp_ms, number: time, wide: true },
    { title: "", show: (one) => user.may_change && abort(one) },
  ], { empty: "No transaction hangs in the topics that you may see." });
  list.node.hidden = true;
  async function search() {
    fill(trouble);
    list.node.hidden = false;
    await run("txn list", [], { hanging: true }).then(({ producers = [] }) => list.set(producers), (error) => fill(trouble, reason(error)));
  }
  const about = h("p", { class: "dim" }, "A transaction hangs if it is open in a partition and no coordinator knows it. Consumers with read_committed stop there.");
  return h("section", { class: "panel stack" }, row(h("h2", {}, "Hanging transactions"), button("Scan", search)), about, trouble, list.node, h("code", { class: "command" }, "ottla txn list --hanging"));
}

/** @param {Place} place */
export function transactions(place) {
  const list = table((/** @type {Transaction} */ one) => one.transactional_id, [
    { title: "Transactional id", value: (one) => one.transactional_id, show: (one) => link(one.transactional_id, "transactions", one.transactional_id) },
    { title: "State", value: (one) => one.state, show: (one) => stateBadge(one.state) },
    { title: "Producer id", value: (one) => one.producer_id, number: String, wide: true },
    { title: "Coordinator", value: (one) => one.coordinator, show: (one) => brokerLink(one.coordinator), number: count, wide: true },
  ], { empty: "There are no transactional ids, or none that you may see.", filter: "Filter by id or state" });
  async function look() {
    const { transactions: all = [], remarks } = await run("txn list");
    list.set(all);
    return remarks;
  }
  return stack(h("h1", {}, "Transactions"), panel(place, { command: "ottla txn list", pause: 3000 }, look, list.node), hanging());
}

/**
 * @param {Place} place
 * @param {string} id
 */
export function transaction(place, id) {
  const figures = facts();
  const abort = destroyer("Abort", `Abort the open transaction of ${id}, and fence its producer?`, ["txn abort", [id]]);
  abort.hidden = true;
  const list = table((/** @type {{ topic: string, partitions: number[] }} */ one) => one.topic, [
    TOPIC,
    { title: "Partitions", value: (one) => one.partitions.join(", ") },
  ], { empty: "No transaction is open in the topics that you may see." });
  return stack(row(h("h1", {}, clip(id)), abort), panel(place, { command: commandLine("txn describe", [id]) }, async () => {
    const { state, producer_id, epoch, timeout_ms, started_at_ms, topics } = await run("txn describe", [id]);
    abort.hidden = !user.may_change || state !== "Ongoing";
    figures.set({ State: stateBadge(state), "Producer id": producer_id, Epoch: epoch, Timeout: duration(timeout_ms), Started: time(started_at_ms) });
    list.set(topics);
  }, figures.node, list.node));
}
