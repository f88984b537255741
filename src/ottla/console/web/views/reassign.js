// The dialog that moves replicas. It starts exactly the moves of its preview.

import { run } from "../api.js";
import { fill, h, stack } from "../dom.js";
import { choice, dialog, field } from "../form.js";
import { bytes, count, duration } from "../format.js";
import { table } from "../table.js";
import { partitionKey } from "./columns.js";

/** @import { PlannedMove } from "../reports" */

const words = (/** @type {string} */ text) => text.split(/[\s,]+/).filter(Boolean);

export function reassign() {
  /** @type {PlannedMove[]} */
  let planned = [];
  let edits = 0;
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
  const { fields, send } = dialog({ title: "Reassign partitions", action: "Preview" }, children, async (value) => {
    const throttle = value("throttle").trim();
    if (planned.length > 0) {
      const partitions = planned.map(({ topic, partition, to }) => ({ topic, partition, replicas: to }));
      return run("reassign apply", [], { throttle }, JSON.stringify({ version: 1, partitions }));
    }
    const flags = { to: words(value("to")).join(","), "replication-factor": value("replicas"), balance: Boolean(value("balance")), throttle };
    const editsBefore = edits;
    const plan = await run("reassign plan", words(value("topics")), flags);
    if (edits !== editsBefore) return "stay";
    const [problem] = plan.problems;
    if (problem) throw new Error(`${partitionKey(problem)} cannot move: ${problem.message}`);
    show(plan.moves);
    fill(summary, `Partitions to change: ${count(planned.length)}. Copying ${bytes(plan.bytes)} takes about ${duration(1000 * plan.estimated_seconds)}.`,
      plan.warnings.map((warning) => h("span", { class: "warn" }, ` Warning: ${warning}.`)));
    return "stay";
  });

  /** @param {PlannedMove[]} [moves] */
  function show(moves) {
    planned = moves ?? [];
    list.set(planned);
    preview.hidden = !moves;
    summary.hidden = planned.length === 0;
    fill(send, planned.length > 0 ? "Start" : "Preview");
  }
  fields.addEventListener("input", () => {
    edits += 1;
    show();
  });
  show();
}
