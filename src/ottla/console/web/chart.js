// A line over time, with both scales. The pointer or the arrow keys select a point and show its value.

import { fill, h } from "./dom.js";
import { count, time } from "./format.js";

/** @typedef {[ms: number, value: number]} Point */

const SECONDS_BETWEEN_TICKS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21_600, 86_400];
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumFractionDigits: 1 });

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
 */
function levels(peak) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, peak / 4)));
  const step = power * ([1, 2, 5].find((factor) => 4 * factor * power >= peak) ?? 10);
  return Array.from({ length: Math.max(1, Math.ceil(peak / step)) + 1 }, (_, at) => at * step);
}

/**
 * Round times between two others, with their labels. There are at most five, which fit on a phone.
 * @param {number} from
 * @param {number} to
 */
function ticks(from, to) {
  const step = 1000 * (SECONDS_BETWEEN_TICKS.find((seconds) => 4500 * seconds > to - from) ?? Math.ceil((to - from) / 4000));
  const first = Math.ceil(from / step) * step;
  const times = Array.from({ length: Math.floor((to - first) / step) + 1 }, (_, at) => first + at * step);
  return times.map((at) => ({ at, label: time(at).slice(11, step < 60_000 ? 19 : 16) }));
}

/** @param {string} unit */
export function chart(unit) {
  const [drawing, marker] = [svg("g", {}), svg("g", { class: "marker" })];
  const tip = h("div", { class: "tip", role: "status" });
  const plot = h("div", { class: "plot", tabindex: 0, role: "group" }, svg("svg", { "aria-hidden": "true" }, drawing, marker), tip);
  const frame = h("div", { class: "chart", hidden: true }, plot);
  const note = h("p", { class: "dim" }, "No history is available.");
  /** @type {Point[]} */
  let points = [];
  let [from, to, top] = [0, 1, 1];
  /** @type {Point | undefined} */
  let selected;
  const x = (/** @type {number} */ at) => (100 * (at - from)) / (to - from);
  const y = (/** @type {number} */ value) => 100 - (100 * value) / top;
  const nearest = (/** @type {number} */ at) => points.reduce((best, point) => (Math.abs(point[0] - at) < Math.abs(best[0] - at) ? point : best));

  /** @param {Point} [point] */
  function select(point) {
    selected = point;
    if (!point) return [marker, tip].forEach((part) => part.replaceChildren());
    const [left, height] = [`${x(point[0])}%`, `${y(point[1])}%`];
    marker.replaceChildren(svg("line", { x1: left, x2: left, y1: 0, y2: "100%" }), svg("circle", { cx: left, cy: height, r: 4 }));
    fill(tip, h("strong", {}, `${count(point[1])} ${unit}`), ` at ${time(point[0]).slice(11)}`);
    // The further right the point is, the more of the tip is to its left, so the tip stays inside the chart.
    Object.assign(tip.style, { left, translate: `-${left}` });
  }

  /** @param {PointerEvent} event */
  function point({ clientX }) {
    const { left, width } = plot.getBoundingClientRect();
    select(nearest(from + ((to - from) * (clientX - left)) / width));
  }
  plot.addEventListener("pointermove", point);
  plot.addEventListener("pointerdown", point);
  plot.addEventListener("pointerleave", (event) => event.pointerType === "mouse" && select());
  plot.addEventListener("focus", () => select(selected ?? points.at(-1)));
  plot.addEventListener("blur", () => select());
  plot.addEventListener("keydown", (event) => {
    const now = selected ? points.indexOf(selected) : points.length;
    const next = { ArrowLeft: now - 1, ArrowRight: now + 1, Home: 0, End: points.length - 1 }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    select(points[next] ?? selected);
  });

  /** @param {Point[]} fresh Oldest first. */
  function set(fresh) {
    const [first, last] = [fresh[0], fresh.at(-1)];
    if (!first || !last || first[0] === last[0]) return;
    const peak = Math.max(...fresh.map(([, value]) => value));
    const scale = levels(peak);
    [points, from, to, top] = [fresh, first[0], last[0], scale.at(-1) ?? 1];
    const line = points.map(([at, value]) => `${x(at)},${y(value)}`).join(" ");
    drawing.replaceChildren(
      ...scale.map((value) => svg("line", { x1: 0, x2: "100%", y1: `${y(value)}%`, y2: `${y(value)}%` })),
      ...scale.map((value) => svg("text", { class: "level", x: -8, y: `${y(value)}%`, dy: 4 }, short.format(value))),
      ...ticks(from, to).map(({ at, label }) => svg("text", { class: "tick", x: `${x(at)}%`, y: "100%", dy: 18 }, label)),
      svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, svg("polygon", { points: `0,100 ${line} 100,100` }), svg("polyline", { points: line })),
    );
    plot.ariaLabel = `Chart from ${count(first[1])} to ${count(last[1])} ${unit}. The arrow keys select a point.`;
    frame.hidden = false;
    fill(note, `Peak: ${count(peak)} ${unit}`);
    select(selected && nearest(selected[0]));
  }
  return { node: h("div", {}, frame, note), set };
}
