// The search form above the messages: one line, and further filters that unfold beneath it.

import { FORMATS } from "../decode.js";
import { binaryKeys } from "../detect.js";
import { button, fill, h } from "../dom.js";
import { choice, field, valuesOf } from "../form.js";
import { time } from "../format.js";

/** @import { Flags } from "../api.js" */
/** @import { Child } from "../dom.js" */

const PAGE = 25;
/** The folded fields that narrow a search. */
const FOLDED = ["from", "partition", "field", "isolation"];

/**
 * @param {URLSearchParams} query What the fields hold at first.
 * @param {Child[]} buttons For the end of the line.
 * @param {Child} schema A button for the folded part.
 */
export function searchForm(query, buttons, schema) {
  const given = (/** @type {string} */ name) => query.get(name) ?? "";
  const input = (/** @type {string} */ label, /** @type {string} */ name, more = {}) => field(label, name, { value: given(name), ...more });
  const select = (/** @type {string} */ label, /** @type {string} */ name, /** @type {[string, string][]} */ options) => choice(label, name, options, given(name));
  const offset = input("Offset", "offset", { type: "number", min: 0 });
  const moment = input("Timestamp", "time", { type: "datetime-local", step: 1, value: time(Date.parse(given("time"))) });
  const formatField = select("Value format", "format", FORMATS);
  const folded = h("div", { class: "row ends filters" },
    select("Start at", "from", [["", "Newest"], ["start", "Oldest"], ["offset", "Offset"], ["time", "Timestamp"]]), offset, moment,
    input("Partition", "partition", { placeholder: "All", pattern: "\\d+(,\\d+)*", title: "A number, or several such as 0,3" }),
    input("JSON field", "field", { placeholder: "user.id=7", pattern: ".+[=<>].*", title: "A condition such as user.id=7 or total>=100" }),
    select("Transactions", "isolation", [["", "Not aborted"], ["read_committed", "Committed only"], ["read_uncommitted", "All messages"]]),
    select("Max results", "limit", [["", String(PAGE)], ["100", "100"], ["1000", "1,000"]]),
    formatField, schema);
  const toggle = button("Filters", () => unfold(Boolean(folded.hidden)));
  const line = h("div", { class: "row line" }, input("Key", "key", { placeholder: "Key" }), input("Text anywhere in the message", "text", { placeholder: "Search text" }),
    h("div", { class: "row" }, h("button", { class: "primary" }, "Search"), toggle, buttons));
  const node = h("form", { class: "fields search" }, line, folded);

  /** @param {boolean} isOpen */
  function unfold(isOpen) {
    folded.hidden = !isOpen;
    toggle.ariaExpanded = String(isOpen);
  }

  function adjust() {
    const value = valuesOf(node);
    [offset.hidden, moment.hidden] = [value("from") !== "offset", value("from") !== "time"];
    moment.lastElementChild?.toggleAttribute("required", !moment.hidden);
    // The browser refuses a form with an invalid field, even if that is hidden.
    for (const label of [offset, moment]) label.lastElementChild?.toggleAttribute("disabled", Boolean(label.hidden));
    const active = FOLDED.filter(value).length;
    fill(toggle, active > 0 ? `Filters (${active})` : "Filters");
  }

  node.addEventListener("input", adjust);
  // The browser can only point at a mistake in a field that is visible.
  folded.addEventListener("invalid", () => unfold(true), { capture: true });
  adjust();
  unfold(FOLDED.some(given));
  return {
    node,
    formatField,
    format: () => valuesOf(node)("format"),

    /** The search for the page's address. Its time is in UTC, because it may be opened in another zone. */
    query() {
      const value = valuesOf(node);
      const shared = (/** @type {string} */ name) => (name === "time" ? new Date(value(name)).toJSON() : value(name));
      return new URLSearchParams(["key", "text", ...FOLDED, "offset", "time", "limit", "format"].map((name) => [name, shared(name)]).filter(([, text]) => text));
    },

    /** @returns {Flags} The search for `ottla find`. */
    flags() {
      const value = valuesOf(node);
      const starts = new Map([["start", "start"], ["offset", value("offset") || "0"], ["time", `@${new Date(value("time")).getTime() || 0}`]]);
      const same = Object.fromEntries(["key", "text", "field", "partition", "isolation"].map((name) => [name, value(name)]));
      return { ...same, "key-hex": binaryKeys(value("key")), offset: starts.get(value("from")), "max-messages": value("limit") || PAGE, decode: true };
    },
  };
}
