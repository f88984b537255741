// The charts of the cluster, a broker, a topic or a group, and the events that they mark.

import { commandLine, run } from "../api.js";
import { storedAs } from "../node.js";
import { chart } from "../chart.js";
import { fill, h, panel, sentence, stack } from "../dom.js";
import { bytes, capitalized, clip, count, duration, time } from "../format.js";
import { table } from "../table.js";

/** @import { Mark, Unit } from "../chart.js" */
/** @import { Place } from "../dom.js" */
/** @import { Happening, Reports } from "../reports" */
/** @typedef {{ title: string, unit: Unit, lines: Record<string, string> }} Plan `lines` gives each figure its name. */
/** @typedef {Mark & { text: string, brokers: number[], lasts?: boolean }} Told */

const RANGE = storedAs("ottla-range");
const RANGES = { "15m": "Last 15 minutes", "1h": "Last hour", "6h": "Last 6 hours", "24h": "Last 24 hours" };
const MARK_NAMES = { restart: "Restart", leader: "Leader change", error: "Error", warning: "Warning" };
const TIME_UNITS = Object.entries({ ms: 1, s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 });
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {number} ms */
function timeSpan(ms) {
  const [name, length] = TIME_UNITS.findLast(([, one]) => one <= ms) ?? ["ms", 1];
  return `${short.format(ms / length)} ${name}`;
}

/** @type {Unit} */
const COUNT = { format: (value) => (value < 100_000 ? count(value) : short.format(value)), multiples: [], least: 1 };
/** @type {Unit} */
const RATE = { format: (value) => short.format(value), multiples: [], least: 0.1 };
/** @type {Unit} */
const BYTES = { format: (value) => bytes(value).replace(".0 ", " "), multiples: [1, 2, 3, 4].map((power) => 1024 ** power), least: 1 };
/** @type {Unit} */
const TIME = { format: timeSpan, multiples: TIME_UNITS.map(([, length]) => length), least: 0.1 };

const MESSAGES = { title: "Messages per second", unit: RATE, lines: { records_in: "Produced", records_out: "Committed" } };
const TRAFFIC = { title: "Bytes per second", unit: BYTES, lines: { bytes_in: "In", bytes_out: "Out" } };
const LATENCY = { title: "Produce latency", unit: TIME, lines: { produce_p99_ms: "p99", produce_median_ms: "Median" } };
const SIZE = { title: "Size", unit: BYTES, lines: { bytes: "Without replicas" } };
const LAG = { title: "Largest lag of a group", unit: COUNT, lines: { lag: "Messages" } };
const BEHIND = { title: "Consumer latency", unit: TIME, lines: { behind_ms: "Oldest unread message" } };

/** @type {Record<"cluster" | "broker" | "topic" | "group", Plan[]>} */
const PLANS = {
  cluster: [MESSAGES, TRAFFIC, LATENCY, SIZE, LAG, BEHIND],
  broker: [{ ...MESSAGES, lines: { records_in: "Produced" } }, TRAFFIC, LATENCY, { ...SIZE, lines: { disk_bytes: "On disk", bytes: "As leader" } }],
  topic: [MESSAGES, TRAFFIC, SIZE, LAG, BEHIND],
  group: [{ ...LAG, title: "Lag" }, BEHIND, { ...MESSAGES, lines: { records_out: "Committed" } }],
};

const OF_CLUSTER = "Internal topics are left out. Produce latency is that of the slowest broker.";
/** These figures may be too low where a group or a partition could not be measured. */
const OF_LAG = new Set(["lag", "behind_ms"]);

/**
 * @param {Happening} event
 * @returns {Told}
 */
function told({ broker, kind, since_ms: since, until_ms: end, problem }) {
  const span = { since, until: end ?? Date.now(), lasts: end === null };
  if (problem) return { ...span, kind: problem.severity === "error" ? "error" : "warning", text: capitalized(problem.message), brokers: [broker] };
  const what = { start: "started, and began its history", restart: "restarted" }[kind] ?? "restarted after an unclean stop; its figures of this time are missing";
  return { ...span, kind: "restart", text: `Broker ${broker} ${what}`, brokers: [] };
}

/** @type {(event: Told) => number} The span of a restart begins with the last figures before the stop. */
const moment = ({ kind, since, until }) => (kind === "restart" ? until : since);

/**
 * The events, newest first. A problem that several brokers report at the same time is one event.
 * @param {Reports["cluster history"]} report
 */
function eventsOf({ events, series, times_ms: times, step_ms: step }) {
  /** @type {Told[]} */
  const all = [];
  const text = "The lag of some groups or partitions is not known, so the dotted lines may be too low";
  /** @type {Told[]} */
  const unknown = times.filter((_, at) => series.unknown_lag?.[at]).map((until) => ({ kind: "warning", since: until - step, until, text, brokers: [] }));
  for (const event of [...events.map(told), ...unknown]) {
    const same = all.find((one) => one.kind !== "restart" && one.text === event.text && one.until >= event.since);
    if (same) Object.assign(same, { until: Math.max(same.until, event.until), lasts: same.lasts || event.lasts, brokers: [...new Set([...same.brokers, ...event.brokers])] });
    else all.push(event);
  }
  times.forEach((until, at) => {
    const changes = series.leader_changes?.[at];
    if (changes) all.push({ kind: "leader", since: until - step, until, text: `Partitions with a new leader: ${count(changes)}`, brokers: [] });
  });
  return all.sort((a, b) => moment(b) - moment(a));
}

function eventTable() {
  const reporters = (/** @type {Told} */ { brokers }) => brokers.length > 0 && h("span", { class: "dim" }, ` (reported by broker ${brokers.toSorted((a, b) => a - b).join(", ")})`);
  const length = (/** @type {Told} */ { kind, since, until }) => duration(kind === "leader" || since === until ? null : until - since);
  return table((/** @type {Told} */ one) => `${one.since} ${one.text}`, [
    { title: "When", show: (one) => h("span", { class: "word" }, h("span", { class: "dim wide" }, time(moment(one)).slice(0, 11)), time(moment(one)).slice(11)) },
    { title: "Event", show: (one) => h("span", { class: `key ${one.kind}`, title: MARK_NAMES[one.kind] }, sentence(clip(one.text)), reporters(one)) },
    { title: "Lasted", show: (one) => (one.lasts ? "ongoing" : length(one)), number: count },
  ], { empty: "No event that you may see was recorded in this time.", page: 5 });
}

/**
 * @param {Place} place
 * @param {keyof typeof PLANS} scope
 * @param {string} [name] The broker, topic or group.
 */
export function historyPanel(place, scope, name) {
  const chosen = sessionStorage.getItem(RANGE) ?? "1h";
  const range = h("select", { name: "range", "aria-label": "Time range" }, Object.entries(RANGES).map(([value, text]) => h("option", { value, selected: value === chosen }, text)));
  range.addEventListener("change", () => {
    sessionStorage.setItem(RANGE, range.value);
    dispatchEvent(new Event("changed"));
  });
  const charts = PLANS[scope].map(({ title, lines, unit }) => ({ figures: Object.keys(lines), ...chart(title, Object.values(lines), unit, select) }));
  const gaps = h("div", { class: "notice warn" });
  const events = eventTable();
  // Leader changes are recorded for topics and brokers.
  const kinds = Object.entries(MARK_NAMES).filter(([kind]) => kind !== "leader" || scope !== "group");
  const keys = h("div", { class: "legend" }, kinds.map(([kind, text]) => h("span", { class: `key ${kind}` }, text)));
  const drawn = stack(h("div", { class: `charts of-${scope}` }, charts.map(({ node }) => node)), keys, scope === "cluster" && h("p", { class: "legend" }, OF_CLUSTER));
  drawn.hidden = true;
  const command = h("code", { class: "command" });

  /** @param {number} [at] */
  function select(at) {
    for (const one of charts) one.select(at);
  }

  /** @returns {Promise<void>} */
  async function look() {
    const flags = { [scope]: name, last: range.value };
    fill(command, clip(commandLine("cluster history", [], flags)));
    const report = await run("cluster history", [], flags);
    if (flags.last !== range.value) return look();
    const marks = eventsOf(report);
    const partial = (report.series.unknown_lag ?? []).map(Boolean);
    for (const { figures, set } of charts) {
      set(report.times_ms, figures.map((figure) => report.series[figure] ?? []), marks, figures.some((figure) => OF_LAG.has(figure)) ? partial : []);
    }
    events.set(marks);
    fill(gaps, sentence(report.warnings.map((warning) => `${capitalized(warning)}.`).join(" ")));
    drawn.hidden = false;
  }
  return panel(place, { title: "History", actions: [range], pause: 5000 }, look, gaps, drawn, events.node, command);
}
