// Schedules: how many records wait, how late the deliveries are, and what holds them up.

import { commandLine, run, user } from "../api.js";
import { destroyer, dialog } from "../dialog.js";
import { badge, button, facts, h, link, panel, row, sentence, stack } from "../dom.js";
import { field } from "../form.js";
import { bytes, capitalized, clip, count, duration, time, visible } from "../format.js";
import { table } from "../table.js";
import { PARTITION, brokerLink } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Column } from "../table.js" */
/** @import { Schedule, ScheduleFigures, SchedulePartition, WaitingRecord } from "../reports" */

/** @param {string} state */
const stateBadge = (state) => badge(state.replace("-", " "), state === "delivering" ? "good" : state === "held-up" ? "bad" : "warn");

/** Every delivery takes a moment, which is not worth showing. */
const lateness = (/** @type {number | null | undefined} */ ms) => (typeof ms === "number" && ms < 1000 ? "on time" : duration(ms));

/** @type {Column<ScheduleFigures>[]} */
const FIGURES = [
  { title: "Waiting", value: (one) => one.waiting, number: count },
  { title: "Next", value: (one) => one.next_due_ms, number: time, wide: true },
  { title: "Late", value: (one) => one.late_ms, number: lateness },
];

/** @param {Place} place */
export function schedules(place) {
  const list = table((/** @type {Schedule} */ one) => one.topic, [
    { title: "Schedule", value: (one) => one.topic, show: (one) => link(one.topic, "schedules", one.topic) },
    { title: "Target", value: (one) => one.target, show: (one) => link(one.target, "topics", one.target), wide: true },
    { title: "State", value: (one) => one.state, show: (one) => stateBadge(one.state) },
    ...FIGURES,
  ], { empty: "There are no schedules, or none that you may see. A schedule is a topic that is created with schedule.target.", filter: "Filter by name or state" });
  async function look() {
    const { schedules: all, remarks } = await run("schedule list");
    list.set(all);
    return remarks;
  }
  return stack(h("h1", {}, "Schedules"), panel(place, { command: "ottla schedule list", pause: 3000 }, look, list.node));
}

/**
 * @param {Place} place
 * @param {string} name
 * @param {() => boolean} canCancel
 */
function waitingRecords(place, name, canCancel) {
  const keyOf = (/** @type {WaitingRecord} */ one) => (one.key === null ? one.key_hex && `0x${one.key_hex}` : visible(one.key));
  const cancel = (/** @type {WaitingRecord} */ one) => one.key_hex !== null
    && destroyer("Cancel record", `Cancel the record with the key ${keyOf(one)}?`, ["schedule cancel", [name], { "key-hex": one.key_hex }]);
  const list = table((/** @type {WaitingRecord} */ one) => `${one.partition} ${one.offset}`, [
    { title: "Due", value: (one) => one.due_ms, show: (one) => time(one.due_ms) },
    { ...PARTITION, wide: true },
    { title: "Offset", value: (one) => one.offset, number: String, wide: true },
    { title: "Key", value: (one) => clip(keyOf(one) ?? "", 60) },
    { title: "Value", value: (one) => (one.value === null ? bytes(one.value_bytes) : clip(visible(one.value), 100)), wide: true },
    { title: "", show: (one) => canCancel() && cancel(one) },
  ], { empty: "No record waits." });
  async function look() {
    const { records, remarks } = await run("schedule records", [name]);
    list.set(records);
    return remarks;
  }
  return panel(place, { title: "Next deliveries", command: commandLine("schedule records", [name]), pause: 3000 }, look, list.node);
}

/** @param {string} name */
function cancelByKey(name) {
  dialog({ title: `Cancel a record of ${name}`, action: "Look up", again: "Look up again" }, [field("Key", "key", { required: true })], async (value, { look, confirm, change }) => {
    const { consequences = [] } = await look("schedule cancel", [name], { key: value("key"), "dry-run": true });
    if (consequences.length === 0) throw new Error("No record with this key waits.");
    await confirm("Cancel record");
    await change("schedule cancel", [name], { key: value("key") });
  });
}

/**
 * @param {Place} place
 * @param {string} name
 */
export function schedule(place, name) {
  let replaces = false;
  const steer = (/** @type {string} */ action, /** @type {string} */ effect) => button(action, () => {
    dialog({ title: `${action} ${name}?`, action }, [h("p", {}, effect)], async (_, { change }) => void await change(`schedule ${action.toLowerCase()}`, [name]));
  });
  const pause = steer("Pause", "The schedule still accepts records, but delivers none until you resume it.");
  const resume = steer("Resume", "All records that have become due are delivered at once.");
  const cancel = button("Cancel by key", () => cancelByKey(name));
  for (const action of [pause, resume, cancel]) action.hidden = true;
  const skip = (/** @type {SchedulePartition} */ { partition, refused_offset: offset }) => offset !== null
    && destroyer("Skip", `Skip the record at offset ${offset} of ${name}-${partition}?`, ["schedule skip", [name], { partition, offset }]);
  const figures = facts("inline");
  const list = table((/** @type {SchedulePartition} */ one) => one.partition, [
    PARTITION,
    { title: "Leader", value: (one) => one.leader, show: (one) => (one.leader === null ? "none" : brokerLink(one.leader)), wide: true },
    ...FIGURES,
    { title: "Obstacle", value: (one) => one.obstacle, show: (one) => sentence(capitalized(one.obstacle ?? "")) },
    { title: "", show: (one) => user.may_change && skip(one) },
  ], { empty: "" });
  async function look() {
    const found = await run("schedule describe", [name]);
    replaces = found.replace;
    pause.hidden = found.paused;
    resume.hidden = !found.paused;
    cancel.hidden = !replaces;
    figures.set({
      State: stateBadge(found.state), Target: link(found.target, "topics", found.target), Waiting: count(found.waiting),
      Next: time(found.next_due_ms), Late: lateness(found.late_ms), Topic: link(name, "topics", name),
    });
    list.set(found.partitions);
  }
  return stack(
    row(h("h1", {}, clip(name)), user.may_change && row(pause, resume, cancel)),
    panel(place, { command: commandLine("schedule describe", [name]) }, look, figures.node, list.node),
    waitingRecords(place, name, () => user.may_change && replaces),
  );
}
