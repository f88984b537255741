// All topics, with size and rate.

import { run, user } from "../api.js";
import { button, h, href, panel, row, stack } from "../dom.js";
import { dialog, field } from "../form.js";
import { count } from "../format.js";
import { table } from "../table.js";
import { TOPIC, TRAFFIC } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Log, Topic } from "../reports" */

function create() {
  const fields = [
    field("Name", "name", { required: true }),
    field("Partitions", "partitions", { type: "number", min: 1, placeholder: "the cluster's default" }),
    field("Replicas", "replicas", { type: "number", min: 1, placeholder: "the cluster's default" }),
    field("Settings, one KEY=VALUE a line", "config", { rows: 3 }),
  ];
  dialog({ title: "Create a topic", action: "Create" }, fields, async (value) => {
    const config = value("config").split("\n").map((line) => line.trim());
    await run("topic create", [value("name")], { partitions: value("partitions"), "replication-factor": value("replicas"), config });
    location.hash = href("topics", value("name"));
  });
}

/** @param {Place} place */
export function topics(place) {
  const list = table((/** @type {Topic & Partial<Log> & { topic: string }} */ topic) => topic.name, [
    TOPIC,
    { title: "Partitions", value: (topic) => topic.partitions, number: count, wide: true },
    { title: "Replicas", value: (topic) => topic.replication_factor, number: count, wide: true },
    ...TRAFFIC,
  ], { empty: "There are no topics yet.", filter: "Filter topics" });
  /** @type {Map<string, Log>} */
  let traffic = new Map();

  async function look() {
    const rates = run("top", ["topics"]);
    // Its failure is reported below, after the names are shown.
    rates.catch(() => {});
    const all = (await run("topic list", [], { internal: true })).topics.sort((a, b) => Number(a.internal) - Number(b.internal));
    const draw = () => list.set(all.map((topic) => ({ ...topic, ...traffic.get(topic.name), topic: topic.name })));
    if (traffic.size === 0) draw();
    const { topics: logs = [], warnings } = await rates;
    traffic = new Map(logs.map((log) => [log.topic, log]));
    draw();
    return warnings;
  }

  return stack(
    row(h("h1", {}, "Topics"), user.may_change && button("Create topic", create, "primary")),
    panel(place, { command: "ottla topic list; ottla top topics", pause: 3000 }, look, list.node),
  );
}
