// Forms and their fields.

import { fill, h, notice, row } from "./dom.js";
import { reason } from "./format.js";

/** @import { Child } from "./dom.js" */
/** @typedef {(name: string) => string} Values What the field of that name holds. */

/**
 * @param {string} label
 * @param {string} name
 * @param {Record<string, string | number | boolean>} [attributes] With `rows` the field has several lines.
 */
export function field(label, name, attributes = {}) {
  const input = h(attributes.rows ? "textarea" : "input", { name, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes, value: false });
  input.value = String(attributes.value ?? "");
  return h("label", {}, h("span", {}, label), input);
}

/**
 * @param {string} label
 * @param {string} name
 * @param {[value: string, text: string][]} options
 * @param {string | null} [chosen]
 */
export function choice(label, name, options, chosen) {
  return h("label", {}, h("span", {}, label), h("select", { name }, options.map(([value, text]) => h("option", { value, selected: value === chosen }, text))));
}

/** @param {HTMLFormElement} form */
export function valuesOf(form) {
  const data = new FormData(form);
  return /** @type {Values} */ ((name) => String(data.get(name) ?? ""));
}

/**
 * A form that is sent once at a time, and shows what went wrong.
 * @param {Child[]} children
 * @param {Child[]} buttons
 * @param {(values: Values) => Promise<unknown>} submit
 */
export function form(children, buttons, submit) {
  const trouble = notice();
  const node = h("form", { class: "fields" }, children, trouble, row(buttons));
  node.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (node.ariaBusy) return;
    node.ariaBusy = "true";
    fill(trouble);
    await submit(valuesOf(node)).catch((error) => fill(trouble, reason(error)));
    node.ariaBusy = null;
  });
  return node;
}
