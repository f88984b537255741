// The partitions behind each count of a problem.

import { commandLine, run } from "../api.js";
import { fill, h, href, panel, stack } from "../dom.js";
import { count } from "../format.js";
import { table } from "../table.js";
import { PARTITION, REPLICATION, brokerLink, partitionKey } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Partition } from "../reports" */

/** Topics that one command describes. Their settings come along, so all topics at once would be too much. */
const TOPICS_AT_ONCE = 100;
const PARTITIONS_ENOUGH = 500;

/** The names are flags of `ottla topic describe`. */
export const PROBLEMS = /** @type {const} */ ([
  {
    name: "unavailable", code: "partition-leaderless", figure: "leaderless_partitions", title: "Partitions without a leader",
    meaning: "Clients can neither read nor write these partitions until one of their replicas is elected.",
  },
  {
    name: "under-min-isr", code: "", figure: "under_min_isr_partitions", title: "Partitions that refuse writes with acks=all",
    meaning: "These partitions have no leader, or fewer in-sync replicas than min.insync.replicas requires.",
  },
  {
    name: "under-replicated", code: "partition-under-replicated", figure: "under_replicated_partitions", title: "Under-replicated partitions",
    meaning: "Some replicas of these partitions are offline or behind their leader.",
  },
]);

/**
 * @param {Place} place
 * @param {string} name
 */
export function problem(place, name) {
  const kind = PROBLEMS.find((one) => one.name === name) ?? PROBLEMS[2];
  const missing = (/** @type {Partition} */ { replicas, isr }) => replicas.filter((id) => !isr.includes(id));
  const list = table((/** @type {Partition & { topic: string }} */ one) => partitionKey(one), [
    { title: "Topic", value: (one) => one.topic, show: (one) => h("a", { href: href("topics", one.topic, "partitions") }, one.topic) },
    PARTITION,
    ...REPLICATION,
    { title: "Out of sync", value: (one) => missing(one).join(", "), show: (one) => missing(one).flatMap((id, at) => [at > 0 && ", ", brokerLink(id)]), wide: true },
  ], { empty: "No partition that you may see has this problem now.", filter: "Filter by topic" });
  const rest = h("p", { class: "dim", hidden: true });

  async function look() {
    const { topics } = await run("topic list", [], { internal: true });
    topics.sort((a, b) => Number(a.internal) - Number(b.internal));
    const names = topics.filter((topic) => topic.leaderless_partitions || (kind.name !== "unavailable" && topic.under_replicated_partitions)).map((topic) => topic.name);
    const found = [];
    while (names.length > 0 && found.length < PARTITIONS_ENOUGH) {
      const described = await run("topic describe", names.splice(0, TOPICS_AT_ONCE), { [kind.name]: true });
      found.push(...described.topics.flatMap((topic) => topic.partitions.map((one) => ({ ...one, topic: topic.name }))));
    }
    list.set(found);
    rest.hidden = names.length === 0;
    fill(rest, `The list is incomplete: ${count(names.length)} more topics may be affected. The command below prints all of them.`);
  }

  const command = commandLine("topic describe", [], { [kind.name]: true });
  return stack(h("h1", {}, kind.title), h("p", { class: "dim" }, kind.meaning), panel(place, { command, pause: 3000 }, look, list.node, rest));
}
