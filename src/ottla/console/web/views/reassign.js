// The dialog that moves replicas. It starts exactly the moves of its preview.

import { dialog } from "../dialog.js";
import { fill, h, stack } from "../dom.js";
import { choice, field } from "../form.js";
import { bytes, count, duration } from "../format.js";
import { table } from "../table.js";
import { partitionKey } from "./columns.js";

/** @import { PlannedMove } from "../reports" */

const words = (/** @type {string} */ text) => text.split(/[\s,]+/).filter(Boolean);

export function reassign() {
  const list = table((/** @type {PlannedMove} */ move) => partitionKey(move), [
    { title: "Partition", value: partitionKey },
    { title: "From", value: (move) => move.from.join(", ") },
    { title: "To", value: (move) => move.to.join(", ") },
    { title: "To copy", value: (move) => move.bytes, number: bytes, wide: true },
  ], { empty: "Nothing has to move.", page: 8 });
  const summary = h("p");
  const preview = stack(summary, list.node);
  const children = [
    field("Topics", "topics", { placeholder: "all, or orders, clicks" }),
    h("div", { class: "split" }, field("Place them on these brokers", "to", { placeholder: "all, or 1, 2, 3" }), field("Replicas", "replicas", { type: "number", min: 1, placeholder: "unchanged" })),
    h("div", { class: "split" }, choice("Goal", "balance", [["yes", "Spread evenly"], ["", "Move as little as possible"]]), field("Throttle per second", "throttle", { value: "50MiB", placeholder: "none" })),
    preview,
  ];
  preview.hidden = true;
  dialog({ title: "Reassign partitions", action: "Preview", forget: () => (preview.hidden = true) }, children, async (value, { look, confirm, change }) => {
    const throttle = value("throttle").trim();
    const flags = { to: words(value("to")).join(","), "replication-factor": value("replicas"), balance: Boolean(value("balance")), throttle };
    const { moves, problems: [problem], ...plan } = await look("reassign plan", words(value("topics")), flags);
    if (problem) throw new Error(`${partitionKey(problem)} cannot move: ${problem.message}`);
    list.set(moves);
    [preview.hidden, summary.hidden] = [false, moves.length === 0];
    fill(summary, `Partitions to change: ${count(moves.length)}.`, plan.bytes > 0 && ` Copying ${bytes(plan.bytes)} takes about ${duration(1000 * plan.estimated_seconds)}.`);
    if (moves.length === 0) return "stay";
    await confirm("Start");
    const partitions = moves.map(({ topic, partition, to }) => ({ topic, partition, replicas: to }));
    return change("reassign apply", [], { throttle }, JSON.stringify({ version: 1, partitions }));
  });
}
