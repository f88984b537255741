// What is wrong, then how busy the cluster is.

import { poll, run, user } from "../api.js";
import { facts, fill, h, link, panel, sentence, stack } from "../dom.js";
import { bytes, capitalized, count, duration, time } from "../format.js";
import { table } from "../table.js";
import { BEHIND, PARTITION, TOPIC, TRAFFIC, brokerLink, measured, partitionKey, sizeOf } from "./columns.js";
import { historyPanel } from "./history.js";
import { PROBLEMS } from "./problems.js";

/** @import { Place } from "../dom.js" */
/** @import { Facts, DamagedReplica, Group, Log, Offsets, Problem, Reports } from "../reports" */

/** The view that shows each kind of affected resource. */
const VIEWS = new Map([["mirror", "mirrors"], ["group", "groups"], ["topic", "topics"], ["broker", "brokers"]]);

/** @param {{ node: number | null }[]} reports */
function onNodes(reports) {
  const nodes = [...new Set(reports.flatMap(({ node }) => node ?? []))];
  return nodes.length === 0 ? "" : ` on ${nodes.length > 1 ? "nodes" : "node"} ${nodes.join(", ")}`;
}

/**
 * Groups the reports in which several nodes say the same.
 * @template T
 * @param {T[]} reports
 * @param {(report: T) => string} text
 */
function alike(reports, text) {
  /** @type {Map<string, [T, ...T[]]>} */
  const groups = new Map();
  for (const report of reports) {
    const group = groups.get(text(report));
    if (group) group.push(report);
    else groups.set(text(report), [report]);
  }
  return [...groups.values()];
}

/** @param {[Problem, ...Problem[]]} reports */
function details(reports) {
  const [{ code, affects, cure }] = reports;
  const since = Math.min(...reports.map((one) => one.since_ms));
  const [, kind = "", name = ""] = /^(.*?):(.*)$/s.exec(affects[0] ?? "") ?? [];
  const view = VIEWS.get(kind);
  const label = /^(store|tiering|objects?|sweeps?|backup|deletion)-/.test(code) ? link(code, "storage") : view ? link(code, view, name) : code;
  return h("div", { class: "dim" }, sentence(capitalized(cure)), " (", label, `${onNodes(reports)}, since ${time(since)})`);
}

/** @param {Problem[]} problems */
const described = (problems) => alike(problems, ({ message, cure }) => message + cure).map((same) => h("li", {}, sentence(capitalized(same[0].message)), details(same)));

/**
 * An expired certificate locks clients out, even while the console's own connections still work.
 * @param {Problem} problem
 * @param {Facts} facts
 */
const isTrouble = ({ severity, message }, facts) => severity === "error" || facts.expired_certificates.includes(message);

/** @param {Reports["cluster status"] & { facts: Facts }} status */
function troubles(status) {
  const errors = status.problems.filter((one) => isTrouble(one, status.facts));
  /** @type {Set<Problem | undefined>} */
  const linked = new Set();
  /** A line with a link stands for that error. */
  const item = (/** @type {Problem | undefined} */ error, /** @type {(Node | string)[]} */ ...line) => {
    linked.add(error);
    return h("li", {}, line, error && details([error]));
  };
  const down = (/** @type {number} */ id) => errors.find(({ code, affects }) => code === "broker-down" && affects.includes(`broker:${id}`));
  const stalled = (/** @type {number} */ id) => status.problems.find(({ code, affects }) => code === "broker-stalled" && affects.includes(`broker:${id}`));
  const gone = status.brokers.filter(({ fenced }) => fenced).map(({ id, host, port }) =>
    item(down(id), link(`Broker ${id}`, "brokers", id), ` ${stalled(id) ? "runs, but hangs" : "is missing"} (${host}:${port})`));
  const counted = PROBLEMS.filter(({ figure }) => status[figure] > 0).map(({ name, code, figure, title }) => item(errors.find((one) => one.code === code), link(`${title}: ${count(status[figure])}`, "overview", name)));
  return [...gone, ...counted, ...described(errors.filter((one) => !linked.has(one)))];
}

/**
 * The problems that leave the cluster healthy, and what could not be checked.
 * @param {Reports["cluster status"] & { facts: Facts }} status
 */
function cautions({ problems, not_checked: skipped, facts }) {
  const unknown = alike(skipped, ({ reason }) => reason).map((same) => h("li", {}, `Not checked${onNodes(same)}: `, sentence(same[0].reason)));
  return [...described(problems.filter((one) => one.severity === "warning" && !isTrouble(one, facts))), ...unknown];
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
  if (repairs.length === 0) return duration(null);
  const oldest = Math.min(...repairs.map(({ last_scrub_ms: finished }) => finished ?? 0));
  return oldest > 0 ? `${duration(Math.max(0, Date.now() - oldest))} ago` : "not yet";
}

/** @param {Place} place */
export function overview(place) {
  const health = h("div", { class: "notice dim", role: "status" }, "Asking the cluster\u2026");
  const lesser = h("div", { class: "notice warn" });
  const [cluster, traffic] = [facts(), facts()];
  const damaged = damagedReplicas();
  const damage = h("div", {}, damaged.node);
  damage.hidden = true;
  const about = h("p", { class: "dim" });
  const drained = h("p", { class: "warn", hidden: true });
  const behind = table((/** @type {Group} */ row) => row.group, BEHIND, { empty: "No group that you may see has unread messages.", page: 8 });
  const busiest = table((/** @type {Log} */ row) => row.topic, [TOPIC, ...TRAFFIC], { empty: "There are no topics yet, or none that you may see.", page: 8 });

  /** @param {string} [why] */
  function withdraw(why) {
    health.className = "notice warn";
    fill(health, h("strong", {}, "The cluster's health is not known."), why);
    fill(lesser);
  }

  async function lookAtCluster() {
    const status = await run("cluster status");
    const [wrong, doubtful] = [troubles(status), cautions(status)];
    const notices = status.problems.filter(({ severity }) => severity === "notice").length;
    health.className = `notice ${wrong.length > 0 ? "bad" : "good"}`;
    const verdict = wrong.length > 0
      ? [h("strong", {}, "The cluster needs attention"), h("ul", {}, wrong)]
      : [h("strong", {}, doubtful.length > 0 ? "Healthy, with warnings." : "Healthy."), " Every broker is live, and every partition has all its replicas."];
    fill(health, verdict, notices > 0 && h("div", { class: "dim" }, sentence(`Notices that \`ottla doctor\` lists: ${count(notices)}`)));
    fill(lesser, doubtful.length > 0 && [h("strong", {}, "Warnings"), h("ul", {}, doubtful)]);
    if (wrong.length === 0 && status.not_checked.some((one) => one.hides_errors)) withdraw(" Some problems concern topics or groups that you may not see.");
    const isSeparate = status.controller !== null && !status.brokers.some(({ id }) => id === status.controller);
    cluster.set({
      Brokers: link(`${status.brokers.filter(({ state }) => state === "live").length} of ${status.brokers.length}`, "brokers"),
      Controller: isSeparate ? link(`Node ${status.controller}`, "brokers") : brokerLink(status.controller),
      Topics: link(count(status.topics), "topics"),
      Partitions: count(status.partitions),
      Repaired: bytes(status.repairs.length > 0 ? status.repairs.reduce((total, one) => total + one.repaired_bytes, 0) : null),
      "Last scrub": lastScrub(status.repairs),
    });
    damaged.set(status.damaged_replicas);
    damage.hidden = status.damaged_replicas.length === 0;
    fill(about, `Cluster ${status.cluster_id} \u00b7 this node runs ottla ${user.version}`);
  }

  async function lookForDrained() {
    const ids = (await run("broker list")).brokers.filter(({ assignments }) => ["replicas", "none"].includes(assignments)).map(({ id }) => id);
    drained.hidden = ids.length === 0;
    fill(drained, "Drained or being decommissioned: ", link(`broker ${ids.join(", ")}`, "brokers"));
  }
  // The panel reports a cluster that does not answer.
  if (user.sees_cluster) void poll(place.signal, 10_000, () => lookForDrained().catch(() => {}));

  async function lookAtGroups() {
    const { groups = [], warnings } = await run("top", ["groups"]);
    behind.set(groups.filter((row) => row.worst || row.unknown_partitions > 0).sort((a, b) => (b.worst?.behind_ms ?? 0) - (a.worst?.behind_ms ?? 0)));
    return warnings;
  }

  async function lookAtTopics() {
    const { topics = [], warnings } = await run("top", ["topics"]);
    const sum = (/** @type {(row: Log) => number} */ value) => topics.reduce((total, row) => total + value(row), 0);
    traffic.set({
      "Messages/s": count(sum((row) => row.records_in)),
      "In/s": bytes(sum((row) => row.bytes_in)),
      "Out/s": bytes(sum((row) => row.bytes_out)),
      "Size, without replicas": measured(topics, sizeOf, bytes),
    });
    busiest.set(topics.filter(({ topic }) => !topic.startsWith("__")));
    return warnings;
  }

  return stack(
    h("h1", {}, "Overview"),
    user.sees_cluster ? health : h("p", { class: "dim" }, "These are the topics and groups that you have permission to see."),
    lesser,
    user.sees_cluster && panel(place, { command: "ottla cluster status", pause: 500, withdraw }, lookAtCluster, cluster.node, damage, drained, about),
    panel(place, { title: "Consumer lag", command: "ottla top groups --sort lag" }, lookAtGroups, behind.node),
    user.sees_cluster && historyPanel(place, "cluster"),
    panel(place, { title: "Traffic", command: "ottla top topics" }, lookAtTopics, traffic.node, busiest.node),
  );
}
