// A line over time.

import { fill, h } from "./dom.js";
import { count, time } from "./format.js";

/**
 * @param {string} tag
 * @param {Record<string, string>} attributes
 */
function svg(tag, attributes) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

/** @param {string} unit */
export function chart(unit) {
  const node = h("div");
  /** @param {[ms: number, value: number][]} points Oldest first. */
  function set(points) {
    const [first, last] = [points[0], points.at(-1)];
    if (!first || !last || first[0] === last[0]) return fill(node, h("p", { class: "dim" }, "There is no history yet."));
    const peak = Math.max(...points.map(([, value]) => value));
    const line = points.map(([at, value]) => `${(100 * (at - first[0])) / (last[0] - first[0])},${100 - (100 * value) / Math.max(1, peak)}`).join(" ");
    const label = `From ${count(first[1])} to ${count(last[1])} ${unit}, at most ${count(peak)}`;
    const picture = svg("svg", { class: "chart", viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label });
    picture.append(svg("polygon", { points: `0,100 ${line} 100,100` }), svg("polyline", { points: line }));
    const axis = (/** @type {string[]} */ ...texts) => h("div", { class: "axis" }, texts.map((text) => h("span", {}, text)));
    fill(node, axis(`peak ${count(peak)} ${unit}`), picture, axis(time(first[0]), time(last[0])));
  }
  return { node, set };
}
