// The parts that views are made of. A string always becomes a text node: nothing here parses markup.

import { REST_MAX, isDenial, poll } from "./api.js";
import { capitalized, clip, duration, reason, visible } from "./format.js";

/** @typedef {Node | string | number | null | undefined | false} Child */
/** @typedef {{ signal: AbortSignal, path: string[], query: URLSearchParams }} Place Where a view is, and what ends it. */

const WARNINGS_MAX = 3;
/** What a panel shows is out of date once it has waited this many milliseconds for the node. */
const PATIENCE = 5000;

/** @param {(Child | Child[])[]} children */
function nodes(children) {
  const given = children.flat().filter((child) => child || child === 0);
  return given.map((child) => (child instanceof Node ? child : document.createTextNode(visible(String(child)))));
}

/**
 * An element. Attributes that are functions are listeners, and those that are false or missing are left out.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} [attributes]
 * @param {(Child | Child[])[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...nodes(children));
  return element;
}

/**
 * Replaces what an element holds, unless it is the same: a selection and the focus then stay.
 * @param {Element} element
 * @param {(Child | Child[])[]} children
 */
export function fill(element, ...children) {
  const fresh = nodes(children);
  const isSame = fresh.length === element.childNodes.length && fresh.every((node, at) => node.isEqualNode(element.childNodes[at] ?? null));
  if (!isSame) element.replaceChildren(...fresh);
}

/** @param {(string | number)[]} path */
export const href = (...path) => `#/${path.map(encodeURIComponent).join("/")}`;

/**
 * @param {string | number} text
 * @param {(string | number)[]} path
 */
export const link = (text, ...path) => h("a", { href: href(...path) }, clip(String(text)) || "(no name)");

/**
 * @param {string} text
 * @param {() => unknown} click
 * @param {string} [kind]
 */
export const button = (text, click, kind) => h("button", { type: "button", class: kind, click }, text);

/**
 * @param {string} text
 * @param {"good" | "warn" | "bad" | "dim"} kind
 */
export const badge = (text, kind) => h("span", { class: `badge ${kind}` }, text);

/** @param {(Child | Child[])[]} children */
export const stack = (...children) => h("div", { class: "stack" }, ...children);

/** @param {(Child | Child[])[]} children */
export const row = (...children) => h("div", { class: "row" }, ...children);

/**
 * A sentence of the node, in which backticks enclose commands and values.
 * @param {string} text
 */
export const sentence = (text) => text.split("`").map((part, at) => (at % 2 ? h("code", {}, part) : part));

/** @param {string[]} lines What a command has said beside its result. */
export const remarksOf = (lines) => [...new Set(lines)].map((line) => h("p", {}, sentence(capitalized(clip(line, 2000)))));

/** An empty place for an error. */
export const notice = () => h("div", { class: "notice bad", role: "alert" });

/**
 * Links to the parts of a view.
 * @param {string[]} path
 * @param {string[]} names
 * @param {string} current
 */
export function tabs(path, names, current) {
  const tab = (/** @type {string} */ name) => h("a", { href: href(...path, name.toLowerCase()), "aria-current": name.toLowerCase() === current && "page" }, name);
  return h("nav", { "aria-label": "Sections" }, names.map(tab));
}

/**
 * A row of named figures.
 * @param {"" | "inline"} [kind] `inline` puts all of them on one line.
 */
export function facts(kind = "") {
  const node = h("dl", { class: `facts ${kind}` });
  /** @param {Record<string, Child>} figures */
  const set = (figures) => fill(node, Object.entries(figures).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
  return { node, set };
}

/** @param {string[]} warnings */
function summarized(warnings) {
  const more = warnings.length - WARNINGS_MAX;
  const shown = warnings.slice(0, WARNINGS_MAX).map((line) => line.replace(/^warning: /, ""));
  return sentence(shown.join("; ") + (more > 0 ? `; and ${more} more` : ""));
}

/**
 * A box that `look` keeps up to date. What goes wrong is shown in it, and so is the command that tells the same. If the user
 * may not see its contents, a plain sentence replaces them. Contents that are out of date lose their green, and get their age.
 * @param {Place} place
 * @param {{ title?: string, actions?: Child[], command?: string, pause?: number, withdraw?: () => void }} about `withdraw` takes back
 *   a verdict that stands outside the box.
 * @param {() => Promise<string[] | void>} look May return warnings.
 * @param {Child[]} children
 */
export function panel({ signal }, { title, actions = [], command, pause = 2000, withdraw }, look, ...children) {
  const trouble = notice();
  const age = h("p", { class: "warn age", hidden: true });
  const head = (title || actions.some(Boolean)) && row(title && h("h2", {}, title), actions);
  const refusal = h("p", { class: "dim refusal" }, title && `${title}: `, "You do not have permission to see this.");
  const node = h("section", { class: "panel stack" }, head, trouble, age, children, command && h("code", { class: "command" }, clip(command)), refusal);
  /** @type {{ confirmedAt?: number, askedAt?: number, hasFailed?: boolean }} */
  let state = {};

  function markAge() {
    const now = Date.now();
    const { confirmedAt, askedAt = now, hasFailed } = state;
    const isOutdated = hasFailed || now - askedAt > PATIENCE || now - (confirmedAt ?? now) > Math.max(pause, REST_MAX) + PATIENCE;
    node.classList.toggle("outdated", isOutdated);
    age.hidden = !isOutdated || (confirmedAt === undefined && Boolean(hasFailed));
    if (!isOutdated) return;
    fill(age, confirmedAt === undefined ? "The node has not answered yet." : `Out of date: this was last confirmed ${duration(now - confirmedAt)} ago.`);
    withdraw?.();
  }

  async function refresh() {
    state.askedAt = Date.now();
    try {
      const warnings = await look();
      state = { confirmedAt: Date.now() };
      node.classList.remove("forbidden");
      fill(trouble, summarized(warnings ?? []));
    } catch (error) {
      state = { confirmedAt: state.confirmedAt, hasFailed: true };
      const isForbidden = node.classList.toggle("forbidden", isDenial(error));
      fill(trouble, !isForbidden && reason(error));
    }
    markAge();
  }

  const ticker = setInterval(markAge, 1000);
  signal.addEventListener("abort", () => clearInterval(ticker));
  document.addEventListener("visibilitychange", markAge, { signal });
  void poll(signal, pause, refresh);
  return node;
}
