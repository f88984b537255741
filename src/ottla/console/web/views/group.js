// One consumer group or share group: its lag over time and by partition, its members, its settings, and the editor of its offsets.

import { commandLine, run, user } from "../api.js";
import { destroyer, dialog } from "../dialog.js";
import { badge, button, facts, fill, h, href, panel, row, stack, tabs } from "../dom.js";
import { choice, field, valuesOf } from "../form.js";
import { clip, count } from "../format.js";
import { table } from "../table.js";
import { PARTITION, TOPIC, brokerLink, partitionKey, since } from "./columns.js";
import { groupState } from "./groups.js";
import { historyPanel } from "./history.js";
import { deadLetters } from "./letters.js";
import { groupSettings } from "./settings.js";

/** @import { Place } from "../dom.js" */
/** @import { Steps } from "../dialog.js" */
/** @import { Flags } from "../api.js" */
/** @import { Lag, Member, Progress, Reset } from "../reports" */

/**
 * Nothing is changed that was not previewed, and what is applied are the very offsets of the preview.
 * @param {string} name
 * @param {string[]} topics
 */
function editOffsets(name, topics) {
  const distance = (/** @type {Reset} */ { before, after }) => (before === null ? null : after - before);
  const plan = table((/** @type {Reset} */ one) => partitionKey(one), [
    { title: "Partition", value: partitionKey },
    { title: "Before", value: (one) => one.before, number: count },
    { title: "After", value: (one) => one.after, number: count },
    { title: "Effect", show: (one) => {
      const by = distance(one);
      return by === null ? "first offset" : by === 0 ? "none" : h("span", { class: "warn" }, by > 0 ? `skips ${count(by)}` : `rereads ${count(-by)}`);
    } },
  ], { empty: "No partitions.", page: 12 });
  const number = field("Offset, or messages to shift by", "number", { type: "number" });
  const moment = field("Time", "time", { type: "datetime-local", step: 1 });
  const partitions = field("Partitions", "partitions", { placeholder: "all, or 0,3" });
  /** @type {[string, string][]} */
  const goals = [["to-earliest", "Earliest"], ["to-latest", "Latest"], ["to-datetime", "Timestamp"], ["to-offset", "Offset"], ["shift-by", "Shift by"]];
  const scope = choice("Topic", "topic", [["", "All topics"], ...topics.map((topic) => /** @type {[string, string]} */ ([topic, topic]))], topics.length === 1 ? topics[0] : "");
  const only = !user.may_change && h("p", { class: "dim" }, "This console is read-only, so it can only show a preview.");

  const outcome = h("p", { role: "status" });

  /** @type {(resets: Reset[], side: "before" | "after", steps: Steps) => Promise<Reset[]>} One request sets all offsets. */
  async function commit(resets, side, { change }) {
    const offsets = resets.filter((one) => one[side] !== null).map((one) => ({ topic: one.topic, partition: one.partition, offset: one[side] }));
    return (await change("group import-offsets", [name], { execute: true }, JSON.stringify({ offsets }))).partitions;
  }

  const children = [scope, partitions, choice("Reset to", "goal", goals), number, moment, plan.node, outcome, only];
  const fields = dialog({ title: `Offsets of ${name}`, action: "Preview", forget: edited }, children, async (value, steps) => {
    const goal = value("goal");
    const argument = goal === "to-datetime" ? new Date(value("time")).toJSON() : number.hidden || value("number");
    if (!argument) throw new Error("Say where the offsets go.");
    /** @type {Flags} */
    const flags = value("topic") ? { topic: [value("topic"), value("partitions").replaceAll(" ", "")].filter(Boolean).join(":") } : { "all-topics": true };
    const { partitions: planned } = await steps.look("group reset-offsets", [name], { ...flags, [goal]: argument });
    plan.set(planned);
    plan.node.hidden = false;
    if (!user.may_change) return "stay";
    await steps.confirm("Apply");
    const done = await commit(planned, "after", steps);
    plan.set(done);
    fill(outcome, "The offsets are changed.");
    dispatchEvent(new Event("changed"));
    if (!done.some(distance)) return "stay";
    await steps.confirm("Put the previous offsets back");
    plan.set(await commit(done, "before", steps));
    fill(outcome, "The previous offsets are back.");
    return "stay";
  });

  function edited() {
    const value = valuesOf(fields);
    plan.node.hidden = true;
    fill(outcome);
    partitions.hidden = !value("topic");
    number.hidden = !["to-offset", "shift-by"].includes(value("goal"));
    moment.hidden = value("goal") !== "to-datetime";
  }
  edited();
}

/**
 * @param {Place} place
 * @param {string} name
 */
export function group(place, name) {
  const sections = (/** @type {string} */ current) => tabs(["groups", name], ["Progress", "Settings"], current);
  if (place.path[2] === "settings") return stack(h("h1", {}, clip(name)), sections("settings"), groupSettings(place, name));
  const [mark, letters] = [h("span"), h("div", { hidden: true })];
  const figures = facts();
  /** @type {string[]} */
  let topics = [];
  const offsets = table((/** @type {Progress & { behind?: Lag }} */ one) => partitionKey(one), [
    TOPIC,
    PARTITION,
    { title: "Committed", value: (one) => one.committed_offset, number: count, wide: true },
    { title: "End offset", value: (one) => one.log_end_offset, number: count, wide: true },
    { title: "Lag", value: (one) => one.lag, number: count },
    { title: "Behind since", value: (one) => one.behind?.behind_ms, show: (one) => since(one.behind), number: count },
    { title: "Consumer", value: (one) => one.client_id, wide: true },
  ], { empty: "The group has no offsets in the topics that you may see." });
  const records = table((/** @type {Progress & { behind?: Lag }} */ one) => partitionKey(one), [
    TOPIC,
    PARTITION,
    { title: "Start offset", value: (one) => one.committed_offset, number: count, wide: true },
    { title: "End offset", value: (one) => one.log_end_offset, number: count, wide: true },
    { title: "Waiting", value: (one) => one.waiting, number: count },
    { title: "Lent", value: (one) => one.lent, number: count },
    { title: "Dead", value: (one) => one.dead, number: count },
    { title: "Delayed", value: (one) => one.delayed, number: count, wide: true },
    { title: "Redelivered", value: (one) => one.redelivered, number: count, wide: true },
    { title: "Timed out", value: (one) => one.timed_out, number: count, wide: true },
    { title: "Expired", value: (one) => one.expired, number: count, wide: true },
    { title: "Behind since", value: (one) => one.behind?.behind_ms, show: (one) => since(one.behind), number: count, wide: true },
  ], { empty: "The group has not read any topic that you may see." });
  const progress = h("div", {}, offsets.node);
  const members = table((/** @type {Member} */ member) => member.member_id, [
    { title: "Client id", value: (member) => member.client_id },
    { title: "Host", value: (member) => member.host },
    { title: "Partitions", value: (member) => member.assignment?.map(({ topic, partitions }) => `${topic}: ${partitions.join(", ")}`).join("; ") },
    { title: "Member id", value: (member) => member.member_id, wide: true },
  ], { empty: "It has no members now." });

  async function lookAtOffsets() {
    const [{ groups: [described], remarks }, { lag = [] }] = await Promise.all([run("group describe", [name]), run("top", ["lag", name])]);
    const behind = new Map(lag.map((one) => [partitionKey(one), one]));
    topics = [...new Set(described.partitions.map(({ topic }) => topic))];
    const isShare = described.type === "share";
    const counts = isShare && {
      Waiting: count(described.waiting), Lent: count(described.lent), Dead: count(described.dead), Delayed: count(described.delayed),
      Redelivered: count(described.redelivered), "Timed out": count(described.timed_out), Expired: count(described.expired),
    };
    if (isShare && letters.hidden) {
      fill(mark, badge("Queue", "dim"));
      fill(letters, deadLetters(place, name));
      letters.hidden = false;
    }
    const shown = isShare ? records : offsets;
    if (!progress.contains(shown.node)) progress.replaceChildren(shown.node);
    figures.set({ State: groupState(described), Lag: count(described.lag), ...counts, Members: described.members.length, Protocol: described.type, Coordinator: brokerLink(described.coordinator.id) });
    shown.set(described.partitions.map((one) => ({ ...one, behind: behind.get(partitionKey(one)) })));
    members.set(described.members);
    return remarks.filter((line) => line.startsWith("warning: "));
  }

  const remove = destroyer("Delete", `Delete the group ${name} with its offsets?`, ["group delete", [name]], () => (location.hash = href("groups")));
  return stack(
    row(h("h1", {}, clip(name)), mark, button("Edit offsets", () => editOffsets(name, topics), "primary"), user.may_change && remove),
    sections("progress"),
    h("section", { class: "panel figures" }, figures.node),
    letters,
    panel(place, { title: "Partitions", command: `${commandLine("group describe", [name])}; ${commandLine("top", ["lag", name])}` }, lookAtOffsets, progress, h("h2", {}, "Members"), members.node),
    historyPanel(place, "group", name),
  );
}
