// All topics, with size and rate.

import { poll, run, user } from "../api.js";
import { dialog } from "../dialog.js";
import { badge, button, h, href, link, panel, row, stack } from "../dom.js";
import { field } from "../form.js";
import { count } from "../format.js";
import { table } from "../table.js";
import { entered, readable } from "../units.js";
import { TRAFFIC, kinds, measured } from "./columns.js";
import { deletedTopics } from "./deleted.js";

/** @import { Place } from "../dom.js" */
/** @import { Log, Topic } from "../reports" */

function create() {
  const fields = [
    field("Name", "name", { required: true }),
    field("Partitions", "partitions", { type: "number", min: 1, placeholder: "the cluster's default" }),
    field("Replication factor", "replicas", { type: "number", min: 1, placeholder: "the cluster's default" }),
    field("Settings, one KEY=VALUE per line", "config", { rows: 3, placeholder: "retention.ms=7d" }),
  ];
  dialog({ title: "Create a topic", action: "Create" }, fields, async (value, { change }) => {
    const config = value("config").split("\n").map((line) => line.trim().replace(/^(.*?)\s*=(.*)$/, (_, key, text) => `${key}=${entered(key, text)}`));
    await change("topic create", [value("name")], { partitions: value("partitions"), "replication-factor": value("replicas"), config });
    location.hash = href("topics", value("name"));
  });
}

/** @typedef {Topic & Partial<Log> & { isDamaged: boolean }} Row */

/**
 * The topic's problems, each as a link to the partitions that have it.
 * @param {Row} topic
 */
function marks({ name, leaderless_partitions: leaderless, under_replicated_partitions: short, unreadable = 0, isDamaged }) {
  const partitions = href("topics", name, "partitions");
  return [
    leaderless > 0 && h("a", { href: partitions }, badge(`${count(leaderless)} without a leader`, "bad")),
    unreadable > 0 && h("a", { href: partitions }, badge(`${count(unreadable)} unreadable`, "bad")),
    short > 0 && h("a", { href: partitions }, badge(`${count(short)} under-replicated`, "warn")),
    isDamaged && h("a", { href: href("overview") }, badge("damaged", "bad")),
  ].filter(Boolean);
}

/** @param {Topic} topic */
const severity = (topic) => (topic.leaderless_partitions > 0 ? 2 : Number(topic.under_replicated_partitions > 0));

/**
 * Only the policy `delete` removes messages by age or size.
 * @param {Topic} topic
 */
const expires = (topic) => Boolean(topic.cleanup_policy?.includes("delete"));

/** @param {Topic} topic */
function retention(topic) {
  if (topic.cleanup_policy === null) return "\u2013";
  const limits = Object.entries({ "retention.ms": topic.retention_ms, "retention.bytes": topic.retention_bytes }).filter(([, limit]) => expires(topic) && Number.isSafeInteger(limit) && Number(limit) >= 0);
  return limits.map(([key, limit]) => readable(key, String(limit))).join(" or ") || "Unlimited";
}

/** @param {Place} place */
export function topics(place) {
  const list = table((/** @type {Row} */ topic) => topic.name, [
    { title: "Topic", value: (topic) => topic.name, show: (topic) => [link(topic.name, "topics", topic.name), ...[...kinds(topic), ...marks(topic)].flatMap((mark) => [" ", mark])] },
    { title: "Partitions", value: (topic) => topic.partitions, number: count, wide: true },
    { title: "Replicas", value: (topic) => topic.replication_factor, number: count, wide: true },
    { title: "Policy", value: (topic) => topic.cleanup_policy, show: (topic) => h("span", { class: "word" }, topic.cleanup_policy ?? "\u2013"), wide: true },
    { title: "Retention", value: (topic) => (expires(topic) && Number(topic.retention_ms) >= 0 ? topic.retention_ms : Infinity), show: retention, number: count, wide: true },
    { title: "Messages", value: (topic) => topic.offsets, show: (topic) => measured([topic], (log) => log.offsets, count), number: count },
    ...TRAFFIC.map((column) => ({ ...column, wide: column.title !== "Size" })),
  ], { empty: "There are no topics yet, or none that you may see.", filter: "Filter topics" });
  /** @type {Set<string>} */
  let damaged = new Set();
  // The list's own panel reports a cluster that does not answer.
  const lookForDamage = () => run("cluster status").then((status) => void (damaged = new Set(status.damaged_replicas.map(({ topic }) => topic))), () => {});
  if (user.sees_cluster) void poll(place.signal, 10_000, lookForDamage);
  /** @type {Map<string, Log>} */
  let traffic = new Map();

  async function look() {
    const rates = run("top", ["topics"]);
    // Its failure is reported below, after the names are shown.
    rates.catch(() => {});
    const all = (await run("topic list", [], { internal: true })).topics.sort((a, b) => severity(b) - severity(a) || Number(a.internal) - Number(b.internal));
    const draw = () => list.set(all.map((topic) => ({ ...topic, ...traffic.get(topic.name), isDamaged: damaged.has(topic.name) })));
    if (traffic.size === 0) draw();
    const { topics: logs = [], warnings } = await rates;
    traffic = new Map(logs.map((log) => [log.topic, log]));
    draw();
    return warnings;
  }

  return stack(
    row(h("h1", {}, "Topics"), user.may_change && button("Create topic", create, "primary")),
    panel(place, { command: "ottla topic list; ottla top topics", pause: 3000 }, look, list.node),
    deletedTopics(place),
  );
}
