// JSON in colour, with objects and arrays that fold. The elements hold the same text that they were given.

import { h } from "./dom.js";

/** @import { Child } from "./dom.js" */

/** A string may lack its end, because long text is clipped. */
const TOKEN = /("[^"\\]*(?:\\.[^"\\]*)*"?)(\s*:)?|(-?\d[\d.eE+-]*)|true|false|null/g;
/** Deeper objects are not indented further, and do not fold. */
const DEPTH_MAX = 20;

/**
 * Indents without parsing numbers, which would round those of more than 53 bits.
 * @param {string} source
 */
export function indented(source) {
  let depth = 0;
  const line = (/** @type {number} */ step) => `\n${"  ".repeat(Math.min(DEPTH_MAX, (depth += step)))}`;
  return source.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    return token === "," ? `,${line(0)}` : token === ":" ? ": " : token.replace(/^([[{])\s+/, "$1").trim();
  });
}

/**
 * Replaces the escapes of visible characters beyond ASCII, which Python writes by default, with those characters. The JSON keeps its meaning.
 * @param {string} source
 */
export const unescaped = (source) => source.replace(/\\ud[89ab]\w\w\\ud[c-f]\w\w|\\u\w{4}|\\./gi, (escape) => {
  const character = JSON.parse(`"${escape}"`);
  return /[\p{ASCII}\p{C}\p{Z}]/u.test(character) ? escape : character;
});

/** @param {string} text */
export function coloured(text) {
  /** @type {Child[]} */
  const parts = [];
  let at = 0;
  for (const { 0: whole, 1: string, 2: colon, 3: number, index } of text.matchAll(TOKEN)) {
    const token = string ?? whole;
    parts.push(text.slice(at, index), h("span", { class: `json-${colon ? "name" : string ? "string" : number ? "number" : "word"}` }, token));
    at = index + token.length;
  }
  return [...parts, text.slice(at)];
}

/** @param {string} line */
function foldButton(line) {
  const name = /^\s*(".*"):/.exec(line)?.[1] ?? (line.endsWith("[") ? "Array" : "Object");
  const node = h("button", { type: "button", class: "fold", tabindex: -1, "aria-label": name.slice(0, 100), "aria-expanded": "true" });
  node.addEventListener("click", () => (node.ariaExpanded = String(node.ariaExpanded !== "true")));
  return node;
}

/**
 * Tab stops once in a document, and the up and down arrows move between its folds.
 * @param {HTMLElement} root
 */
function moveByArrows(root) {
  root.querySelector("button")?.removeAttribute("tabindex");
  root.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const folds = [...root.querySelectorAll("button")].filter((fold) => fold.checkVisibility());
    folds[folds.findIndex((fold) => fold === event.target) + step]?.focus();
  });
}

/** @param {string} text As `indented` returns it, or its beginning. */
export function tree(text) {
  const root = h("span");
  const open = [root];
  let depth = 0;
  text.split("\n").forEach((line, at) => {
    const [, indent = "", rest = ""] = /^( *)(.*)$/s.exec(line) ?? [];
    // The space before a closing bracket folds away with the members.
    open.at(-1)?.append((at > 0 ? "\n" : "") + indent);
    if (/^[\]}]/.test(rest) && --depth < DEPTH_MAX) open.pop();
    const folds = /[[{]$/.test(rest) && depth++ < DEPTH_MAX;
    const members = folds && h("span", { class: "members" });
    open.at(-1)?.append(members ? h("span", {}, foldButton(rest), coloured(rest), members) : h("span", {}, coloured(rest)));
    if (members) open.push(members);
  });
  moveByArrows(root);
  return root;
}
