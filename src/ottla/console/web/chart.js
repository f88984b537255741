// Lines over time, with both scales and marks for events. The pointer or the arrow keys select a point, whose values the legend shows.

import { fill, h } from "./dom.js";
import { time } from "./format.js";

/** @typedef {(number | null)[]} Series One value for each time, or null where nothing was recorded. */
/** @typedef {{ kind: "restart" | "leader" | "error" | "warning", since: number, until: number }} Mark */
/** @typedef {{ format: (value: number) => string, multiples: number[], least: number }} Unit A scale is round in one of the `multiples`. */

const MINUTES_BETWEEN_TICKS = [5, 15, 120, 360];
/** The rows of the marks, in pixels above the plot. */
const MARK_HEIGHTS = { restart: 17, leader: 11, error: 5, warning: 5 };

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {(Node | string)[]} children
 */
function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/**
 * Round values from 0 to the peak or just above it.
 * @param {number} peak
 * @param {Unit} unit
 */
function levels(peak, { multiples, least }) {
  const finest = Math.max(least, peak / 4);
  const multiple = multiples.findLast((one) => one < peak) ?? 1;
  const power = multiple * 10 ** Math.floor(Math.log10(finest / multiple));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= finest) ?? 10);
  return Array.from({ length: Math.max(1, Math.ceil(peak / step)) + 1 }, (_, at) => at * step);
}

/**
 * Round local times between two others. There are at most five, which fit on a phone.
 * @param {number} from
 * @param {number} to
 */
function ticks(from, to) {
  const step = 60_000 * (MINUTES_BETWEEN_TICKS.find((minutes) => 4.5 * 60_000 * minutes > to - from) ?? 1440);
  const zone = 60_000 * new Date(to).getTimezoneOffset();
  const first = Math.ceil((from - zone) / step) * step + zone;
  return Array.from({ length: Math.floor((to - first) / step) + 1 }, (_, at) => first + at * step);
}

/**
 * @param {string} title
 * @param {string[]} names One for each line.
 * @param {Unit} unit
 * @param {(at?: number) => void} selected Gets the time that the user has selected, so that several charts can show it.
 */
export function chart(title, names, unit, selected) {
  const drawing = svg("g", {});
  const marker = svg("g", { class: "marker" });
  const legend = h("div", { class: "legend" });
  const note = h("span", { class: "dim" });
  const about = { class: "plot", tabindex: 0, role: "group", "aria-label": `Chart: ${title}. The arrow keys select a point.` };
  const plot = h("div", about, svg("svg", { "aria-hidden": "true" }, drawing, marker));
  /** @type {number[]} */
  let times = [];
  /** @type {Series[]} */
  let lines = [];
  /** @type {boolean[]} */
  let partial = [];
  let top = 1;
  let index = -1;
  const from = () => times[0] ?? 0;
  const to = () => times.at(-1) ?? 1;
  const x = (/** @type {number} */ at) => Math.max(0, Math.min(100, (100 * (at - from())) / (to() - from())));
  const y = (/** @type {number} */ value) => 100 - (100 * value) / top;
  const figure = (/** @type {number} */ value, isPartial = false) => `${isPartial ? "\u2265 " : ""}${unit.format(value)}`;

  /** @param {number} [at] Without it, the legend shows the newest values. */
  function select(at = NaN) {
    index = times.indexOf(at);
    const values = lines.map((line) => line.at(index) ?? null);
    const entry = (/** @type {number | null} */ value, /** @type {number} */ line) =>
      h("span", { class: `key line-${line}` }, `${names[line]} `, h("strong", {}, value === null ? "\u2013" : figure(value, partial.at(index))));
    fill(legend, values.map(entry), index >= 0 && h("span", {}, `at ${time(at).slice(11)}`));
    if (index < 0) return marker.replaceChildren();
    const left = `${x(at)}%`;
    const dots = values.flatMap((value, line) => (value === null ? [] : svg("circle", { class: `line-${line}`, cx: left, cy: `${y(value)}%`, r: 4 })));
    marker.replaceChildren(svg("line", { x1: left, x2: left, y1: 0, y2: "100%" }), ...dots);
  }

  /** @param {PointerEvent} event */
  function point({ clientX }) {
    const { left, width } = plot.getBoundingClientRect();
    selected(times[Math.round(((times.length - 1) * (clientX - left)) / width)]);
  }
  plot.addEventListener("pointermove", point);
  plot.addEventListener("pointerdown", point);
  plot.addEventListener("pointerleave", (event) => event.pointerType === "mouse" && selected());
  plot.addEventListener("focus", () => {
    legend.ariaLive = "polite";
    selected(times.at(index));
  });
  plot.addEventListener("blur", () => {
    legend.ariaLive = null;
    selected();
  });
  plot.addEventListener("keydown", (event) => {
    const now = index < 0 ? times.length : index;
    const next = { ArrowLeft: now - 1, ArrowRight: now + 1, Home: 0, End: times.length - 1 }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    selected(times[next] ?? times.at(index));
  });

  /**
   * A gap interrupts the line, and a point between two gaps becomes a dot.
   * @param {Series} series
   * @param {string} kind
   */
  function path(series, kind) {
    const steps = series.map((value, at) => {
      if (value === null) return "";
      const place = `${x(times[at] ?? 0)},${y(value)}`;
      return typeof series[at - 1] === "number" ? `L${place}` : `M${place}h0`;
    });
    return svg("path", { class: kind, d: steps.join("") });
  }

  /**
   * @param {Series} series
   * @param {number} line
   */
  function paths(series, line) {
    const certain = path(series.map((value, at) => (partial[at] ? null : value)), `line-${line}`);
    return partial.includes(true) ? [certain, path(series, `line-${line} partial`)] : [certain];
  }

  /** @param {Mark} mark */
  function marked({ kind, since, until }) {
    const height = -MARK_HEIGHTS[kind];
    const end = `${x(until)}%`;
    const bar = svg("line", { class: `mark ${kind}`, x1: `${x(since)}%`, x2: end, y1: height, y2: height });
    return kind === "restart" ? [svg("line", { class: "rule restart", x1: end, x2: end, y1: height, y2: "100%" }), bar] : [bar];
  }

  /**
   * @param {number[]} newTimes Evenly spaced, oldest first.
   * @param {Series[]} newLines
   * @param {Mark[]} marks
   * @param {boolean[]} newPartial Whether the true value at each time may be higher.
   */
  function set(newTimes, newLines, marks, newPartial) {
    const chosen = times[index];
    times = newTimes;
    lines = newLines;
    partial = newPartial;
    const known = lines.flat().filter((value) => value !== null);
    const peak = Math.max(0, ...known);
    const scale = levels(peak, unit);
    top = scale.at(-1) ?? 1;
    drawing.replaceChildren(
      ...scale.map((value) => svg("line", { x1: 0, x2: "100%", y1: `${y(value)}%`, y2: `${y(value)}%` })),
      ...scale.map((value) => svg("text", { class: "level", x: -8, y: `${y(value)}%`, dy: 4 }, unit.format(value))),
      ...ticks(from(), to()).map((at) => svg("text", { class: "tick", x: `${x(at)}%`, y: "100%", dy: 18 }, time(at).slice(11, 16))),
      // Errors are drawn last, so that they cover warnings.
      ...marks.toSorted((a, b) => Number(a.kind === "error") - Number(b.kind === "error")).flatMap(marked),
      svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, ...lines.flatMap(paths).reverse()),
    );
    fill(note, known.length > 0 ? `Peak: ${figure(peak, partial.includes(true))}` : "Nothing recorded");
    select(chosen);
  }
  return { node: h("figure", { class: "chart" }, h("figcaption", {}, h("strong", {}, title), note), legend, plot), set, select };
}
