// The brokers, their disks, the quorum, and the replicas that are moving.

import { commandLine, run, user } from "../api.js";
import { dialog, remover } from "../dialog.js";
import { badge, button, facts, fill, h, link, panel, row, sentence, stack, tabs } from "../dom.js";
import { bytes, capitalized, count } from "../format.js";
import { table } from "../table.js";
import { PARTITION, TOPIC, TRAFFIC, brokerLink, partitionKey } from "./columns.js";
import { historyPanel } from "./history.js";
import { reassign } from "./reassign.js";
import { brokerSettings } from "./settings.js";

/** @import { Place } from "../dom.js" */
/** @import { Assigned, Broker, Directory, Log, Loss, StoppedTopics, Voter } from "../reports" */
/** @typedef {{ topic: string, partition: number, way: string, copied_bytes: number, total_bytes: number }} Moving */

/** What it means if a broker's assignments are limited. */
const ASSIGNMENTS = new Map([["replicas", "drained"], ["none", "being decommissioned"]]);

const STATES = new Map([["fenced", "missing"], ["unreachable", "does not answer"]]);

const REPAIR_CODES = new Set(["healing-pending", "healing-blocked", "move-blocked", "broker-lost"]);

/** @param {{ state: string }} broker */
const stateBadge = ({ state }) => badge(STATES.get(state) ?? state, state === "live" ? "good" : "bad");

/**
 * @param {number} part
 * @param {number} whole
 */
const bar = (part, whole) => [h("progress", { value: part, max: Math.max(1, whole), class: "wide" }), ` ${Math.floor((100 * part) / Math.max(1, whole))} %`];

/** Why a broker's disks may be unknown to this user, apart from the broker's own state. */
const orNoPermission = () => (user.sees_cluster ? "" : " or you lack the Describe permission on the cluster");

function disks() {
  return table((/** @type {Directory & { broker: number }} */ disk) => `${disk.broker} ${disk.path}`, [
    { title: "Broker", value: (disk) => disk.broker, show: (disk) => brokerLink(disk.broker), number: count },
    { title: "Directory", value: (disk) => disk.path, show: (disk) => [disk.path, " ", disk.error ? badge("failed", "bad") : disk.free_bytes === 0 ? badge("full", "bad") : disk.cordoned && badge("cordoned", "warn")] },
    { title: "Logs", value: (disk) => (disk.error ? null : disk.log_bytes), number: bytes, wide: true },
    { title: "Free", value: (disk) => disk.free_bytes, number: bytes },
    { title: "Disk used", show: ({ free_bytes: free, total_bytes: total }) => free !== null && total !== null && bar(total - free, total), number: count },
  ], { empty: `The directories are unknown, because the broker is down or does not answer${orNoPermission()}.` });
}

/** @param {Place} place */
function moves(place) {
  const balancing = h("p", { class: "dim", hidden: true }, "Automatic balancing is on, so the controller moves replicas by itself, also those that you have placed.");
  const throttle = h("p", { class: "dim" });
  const unchecked = h("p", { class: "warn", hidden: true });
  const list = table((/** @type {Moving} */ move) => `${partitionKey(move)} ${move.way}`, [
    TOPIC,
    PARTITION,
    { title: "Moves", value: (move) => move.way },
    { title: "Copied", value: (move) => move.copied_bytes, show: (move) => `${bytes(move.copied_bytes)} of ${bytes(move.total_bytes)}`, number: bytes, wide: true },
    { title: "Progress", show: (move) => bar(move.copied_bytes, move.total_bytes), number: count },
  ], { empty: "No reassignment is running." });
  const named = (/** @type {string} */ word, /** @type {number[]} */ ids) => (ids.length > 0 ? `${word} ${ids.join(", ")} ` : "");
  const cancel = remover("Cancel all", "Cancel all reassignments, so that their partitions keep the original replicas?", ["reassign cancel"]);
  cancel.hidden = true;
  const actions = user.may_change ? [button("Reassign", reassign), cancel] : [];
  return panel(place, { title: "Reassignments", actions, command: "ottla reassign status" }, async () => {
    const status = await run("reassign status");
    list.set([
      ...status.moves.map((move) => ({ ...move, way: named("from", move.removing) + named("to", move.adding) + named("waits for", move.waits_for) })),
      ...status.directory_moves.map((move) => ({ ...move, way: `to ${move.to} on ${move.broker}` })),
    ]);
    cancel.hidden = status.moves.length + status.directory_moves.length === 0;
    balancing.hidden = !status.automatic_balancing;
    throttle.hidden = status.throttle_bytes === null;
    fill(throttle, `Throttled to ${bytes(status.throttle_bytes)} per second.`);
    unchecked.hidden = status.remarks.length === 0;
    fill(unchecked, sentence(status.remarks.join("; ")));
  }, list.node, balancing, throttle, unchecked);
}

/** @param {Loss} loss */
const isFatal = (loss) => loss.stops_quorum || loss.stopped_partitions > 0;

/** @param {StoppedTopics} topics */
const firstOf = ({ names, count: all }) => names.slice(0, 3).join(", ") + (all > 3 ? ` and ${count(all - 3)} more` : "");

/** @param {Place} place */
function losses(place) {
  const list = table((/** @type {Loss & { topics?: StoppedTopics, isComplete: boolean }} */ loss) => `${loss.kind} ${loss.name}`, [
    { title: "Without", value: (loss) => `${loss.kind} ${loss.name}` },
    { title: "Result", value: (loss) => Number(isFatal(loss)), show: (loss) => (isFatal(loss) ? badge("outage", "bad") : loss.isComplete ? badge("survives", "good") : badge("unknown", "dim")) },
    { title: "Quorum", value: (loss) => Number(loss.stops_quorum), show: (loss) => (loss.stops_quorum ? badge("stops", "bad") : "works") },
    { title: "Stopped partitions", value: (loss) => (loss.isComplete || loss.stopped_partitions > 0 ? loss.stopped_partitions : null), number: count },
    { title: "Topics", value: ({ topics }) => (topics ? firstOf(topics) : ""), wide: true },
  ], { empty: "This is unknown, because the quorum does not describe its voters.", page: 12 });
  const hidden = h("p", { class: "dim", hidden: true }, "You may not describe some topics or their settings, so a failure may stop more than this shows.");
  async function look() {
    const { survival } = await run("cluster status");
    list.set(survival?.losses.map((loss, at) => ({ ...loss, topics: survival.stopped_topics[at], isComplete: survival.complete })) ?? []);
    hidden.hidden = survival?.complete ?? true;
  }
  return panel(place, { title: "What a failure would stop", command: "ottla cluster status", pause: 5000 }, look, list.node, hidden);
}

/** @param {Place} place */
export function brokers(place) {
  const list = table((/** @type {Broker} */ one) => one.id, [
    { title: "Broker", value: (one) => one.id, show: (one) => [link(`Broker ${one.id}`, "brokers", one.id), one.controller && h("span", { class: "dim" }, " controller")] },
    { title: "State", value: (one) => one.state, show: (one) => [stateBadge(one), ASSIGNMENTS.has(one.assignments) && h("span", { class: "warn" }, ` ${ASSIGNMENTS.get(one.assignments)}`)] },
    { title: "Address", value: (one) => `${one.host}:${one.port}`, wide: true },
    { title: "Rack", value: (one) => one.rack, wide: true },
    { title: "Release", value: (one) => one.release, wide: true },
    { title: "Leaders", value: (one) => one.leaders, number: count },
    { title: "Replicas", value: (one) => one.replicas, number: count },
    { title: "", show: (one) => user.sees_settings && one.state === "live" && link("Settings", "brokers", one.id, "settings"), wide: true },
  ], { empty: "" });
  const quorum = table((/** @type {Voter} */ one) => one.id, [
    { title: "Node", value: (one) => one.id, number: count },
    { title: "Role", value: (one) => one.role, show: (one) => [one.role, one.silent && " ", one.silent && badge("does not answer", "bad")] },
    { title: "Runs as", value: (one) => one.process_roles?.join(", ") ?? null, wide: true },
    { title: "Address", value: (one) => one.address, wide: true },
    { title: "Entries behind", value: (one) => one.lag, number: count },
  ], { empty: "The quorum has no leader." });
  const scope = h("p", { class: "dim" }, "Leaders and replicas are counted in the topics that you may see.");
  const directories = disks();
  async function lookAtDisks() {
    const live = (await run("broker list")).brokers.filter(({ state }) => state === "live");
    const described = await Promise.all(live.map(({ id }) => run("broker describe", [String(id)])));
    directories.set(described.flatMap((one) => (one.directories ?? []).map((disk) => ({ ...disk, broker: one.id }))));
    const silent = described.filter((one) => one.state !== "fenced" && one.directories === null).map(({ id }) => id);
    return silent.length > 0 ? [`The disks of broker ${silent.join(", ")} are unknown, because it does not answer${orNoPermission()}.`] : [];
  }
  return stack(
    h("h1", {}, "Brokers"),
    panel(place, { command: "ottla broker list", pause: 500 }, async () => list.set((await run("broker list")).brokers), list.node, scope),
    moves(place),
    user.sees_cluster && panel(place, { title: "Disks", command: "ottla broker describe ID", pause: 15_000 }, lookAtDisks, directories.node),
    panel(place, { title: "Metadata quorum", command: "ottla quorum status", pause: 5000 }, async () => quorum.set((await run("cluster status")).quorum?.members ?? []), quorum.node),
    user.sees_cluster && losses(place),
  );
}

/**
 * @param {Place} place
 * @param {string} id
 */
function partitions(place, id) {
  const led = table((/** @type {Log} */ log) => partitionKey(log), [TOPIC, PARTITION, ...TRAFFIC], { empty: "This broker leads no partition that you may see.", filter: "Filter by topic" });
  return panel(place, { title: "Partitions that this broker leads", command: "ottla top partitions", pause: 5000 }, async () => {
    const { partitions: all = [], warnings } = await run("top", ["partitions"]);
    led.set(all.filter(({ leader }) => String(leader) === id));
    return warnings;
  }, led.node);
}

/**
 * What healing does about the broker's replicas. The panel appears only if there is something to say.
 * @param {Place} place
 * @param {string} id
 */
function repair(place, id) {
  const lines = h("ul");
  const node = h("div", { hidden: true });
  async function look() {
    const { problems } = await run("cluster status");
    const own = problems.filter(({ code, affects }) => REPAIR_CODES.has(code) && affects.includes(`broker:${id}`));
    fill(lines, own.map(({ message, cure }) => h("li", {}, sentence(capitalized(message)), h("div", { class: "dim" }, sentence(capitalized(cure))))));
    node.hidden = own.length === 0;
  }
  fill(node, panel(place, { title: "Repair", actions: [link("Reassignments", "brokers")], command: "ottla cluster health", pause: 5000 }, look, lines));
  return node;
}

/** @param {string} id */
function drain(id) {
  const effect = h("p", {}, "Other brokers take over the leadership of its partitions until you recommission it. It keeps its replicas, and healing does not replace them, however long it is down.");
  dialog({ title: `Drain broker ${id}?`, action: "Drain" }, [effect], (_, { change }) => change("broker drain", [id]));
}

/** @param {string} id */
function recommission(id) {
  const effect = h("p", {}, "The broker can then lead partitions and receive replicas again.");
  dialog({ title: `Recommission broker ${id}?`, action: "Recommission" }, [effect], (_, { change }) => change("broker recommission", [id]));
}

/**
 * @param {Place} place
 * @param {string} id
 */
export function broker(place, id) {
  const [figures, directories] = [facts(), disks()];
  const part = place.path[2] === "settings" ? "settings" : "partitions";
  const actions = row();
  const replicas = table((/** @type {Assigned} */ one) => one.topic, [
    TOPIC,
    { title: "Replicas", value: (one) => one.replicas, number: count },
    { title: "In sync", value: (one) => one.in_sync, show: (one) => h("span", { class: one.in_sync < one.replicas ? "warn" : "" }, count(one.in_sync)), number: count },
    { title: "Leaders", value: (one) => one.leaders, number: count },
  ], { empty: "This broker has no replica that you may see.", page: 8 });
  return stack(
    row(h("h1", {}, `Broker ${id}`), actions),
    panel(place, { command: commandLine("broker describe", [id]), pause: 10_000 }, async () => {
      const one = await run("broker describe", [id]);
      const limit = ASSIGNMENTS.get(one.assignments);
      const action = limit ? button("Recommission", () => recommission(id)) : button("Drain", () => drain(id));
      fill(actions, limit && badge(limit, "warn"), user.may_change && action);
      figures.set({ State: stateBadge(one), Address: `${one.host}:${one.port}`, Rack: one.rack ?? "\u2013", Release: one.release ?? "\u2013", Leaders: count(one.leaders), Replicas: count(one.replicas) });
      directories.set((one.directories ?? []).map((disk) => ({ ...disk, broker: one.id })));
      replicas.set(one.assigned);
    }, figures.node, directories.node, replicas.node),
    user.sees_cluster && repair(place, id),
    user.sees_settings && tabs(["brokers", id], ["Partitions", "Settings"], part),
    part === "partitions" && historyPanel(place, "broker", id),
    (part === "settings" ? brokerSettings : partitions)(place, id),
  );
}
