// What is wrong, then how busy the cluster is.

import { poll, run, user } from "../api.js";
import { facts, fill, h, link, panel, sentence, stack } from "../dom.js";
import { bytes, count, duration } from "../format.js";
import { table } from "../table.js";
import { BEHIND, PARTITION, TOPIC, TRAFFIC, brokerLink, partitionKey } from "./columns.js";
import { PROBLEMS } from "./problems.js";
import { storeStatus } from "./storage.js";

/** @import { Place } from "../dom.js" */
/** @import { DamagedReplica, Group, Log, Offsets, Reports } from "../reports" */

/** @param {Reports["cluster status"]} status */
function troubles(status) {
  const gone = status.brokers.filter(({ fenced }) => fenced).map(({ id, host, port }) => [link(`Broker ${id}`, "brokers", id), ` is missing (${host}:${port})`]);
  const counted = PROBLEMS.filter(({ figure }) => status[figure] > 0).map(({ name, figure, title }) => [link(`${title}: ${count(status[figure])}`, "overview", name)]);
  const others = status.missing.filter((line) => !/^(fenced|partitions without a leader|under-replicated partitions):/.test(line));
  return [...gone, ...counted, ...others.map((line) => sentence(line.charAt(0).toUpperCase() + line.slice(1)))];
}

/** @param {Offsets[]} ranges */
const offsets = (ranges) => ranges.map(({ start_offset: first, end_offset: end }) => (end - first > 1 ? `${first}-${end - 1}` : `${first}`)).join(", ");

function damagedReplicas() {
  return table((/** @type {DamagedReplica} */ row) => `${partitionKey(row)} ${row.broker}`, [
    TOPIC,
    PARTITION,
    { title: "Broker", value: (row) => row.broker, show: (row) => brokerLink(row.broker), number: count },
    { title: "Damage", value: (row) => row.state },
    { title: "Offsets being repaired", value: (row) => offsets(row.missing), wide: true },
    { title: "Lost offsets", value: (row) => offsets(row.lost) },
  ], { empty: "", page: 8 });
}

/**
 * The oldest of the brokers' last scrubs.
 * @param {Reports["cluster status"]["repairs"]} repairs
 */
function lastScrub(repairs) {
  const oldest = Math.min(...repairs.map(({ last_scrub_ms: finished }) => finished ?? 0));
  return repairs.length > 0 && oldest > 0 ? `${duration(Math.max(0, Date.now() - oldest))} ago` : "not yet";
}

/** @param {Place} place */
export function overview(place) {
  const health = h("div", { class: "notice dim", role: "status" }, "Asking the cluster\u2026");
  const store = h("div", { class: "notice warn" });
  const [cluster, traffic] = [facts(), facts()];
  const damaged = damagedReplicas();
  const damage = h("div", {}, damaged.node);
  damage.hidden = true;
  const about = h("p", { class: "dim" });
  const behind = table((/** @type {Group} */ row) => row.group, BEHIND, { empty: "Every group has read everything.", page: 8 });
  const busiest = table((/** @type {Log} */ row) => row.topic, [TOPIC, ...TRAFFIC], { empty: "There are no topics yet.", page: 8 });

  async function lookAtCluster() {
    const status = await run("cluster status").catch((error) => {
      health.className = "notice warn";
      fill(health, h("strong", {}, "The cluster's health is not known."));
      throw error;
    });
    const wrong = troubles(status);
    health.className = `notice ${wrong.length > 0 ? "bad" : "good"}`;
    if (wrong.length > 0) fill(health, h("strong", {}, "The cluster needs attention"), h("ul", {}, wrong.map((line) => h("li", {}, line))));
    else fill(health, h("strong", {}, "Healthy."), " Every broker is live, and every partition has all its replicas.");
    const isSeparate = status.controller !== null && !status.brokers.some(({ id }) => id === status.controller);
    cluster.set({
      Brokers: link(`${status.brokers.filter(({ fenced }) => !fenced).length} of ${status.brokers.length}`, "brokers"),
      Controller: isSeparate ? link(`Node ${status.controller}`, "brokers") : brokerLink(status.controller),
      Topics: link(count(status.topics), "topics"),
      Partitions: count(status.partitions),
      Repaired: bytes(status.repairs.reduce((total, one) => total + one.repaired_bytes, 0)),
      "Last scrub": lastScrub(status.repairs),
    });
    damaged.set(status.damaged_replicas);
    damage.hidden = status.damaged_replicas.length === 0;
    fill(about, `Cluster ${status.cluster_id} \u00b7 this node runs ottla ${user.version}`);
  }

  async function lookAtGroups() {
    const { groups = [], warnings } = await run("top", ["groups"]);
    behind.set(groups.filter(({ worst }) => worst).sort((a, b) => (b.worst?.behind_ms ?? 0) - (a.worst?.behind_ms ?? 0)));
    return warnings;
  }

  async function lookAtTopics() {
    const { topics = [], warnings } = await run("top", ["topics"]);
    const sum = (/** @type {(row: Log) => number} */ value) => topics.reduce((total, row) => total + value(row), 0);
    traffic.set({
      "Messages/s": count(sum((row) => row.records_in)),
      "In/s": bytes(sum((row) => row.bytes_in)),
      "Out/s": bytes(sum((row) => row.bytes_out)),
      "Size, without replicas": bytes(sum((row) => row.bytes)),
    });
    busiest.set(topics.filter(({ topic }) => !topic.startsWith("__")));
    return warnings;
  }

  void poll(place.signal, 10000, async () => {
    // The panel of the cluster already shows why a node cannot be asked.
    const { problems } = await storeStatus().catch(() => ({ problems: [] }));
    fill(store, problems.length > 0 && link(`Problems with tiered storage or backups: ${count(problems.length)}`, "storage"));
  });

  return stack(
    h("h1", {}, "Overview"),
    health,
    store,
    panel(place, { command: "ottla cluster status", pause: 500 }, lookAtCluster, cluster.node, damage, about),
    panel(place, { title: "Consumer lag", command: "ottla top groups --sort lag" }, lookAtGroups, behind.node),
    panel(place, { title: "Traffic", command: "ottla top topics" }, lookAtTopics, traffic.node, busiest.node),
  );
}
