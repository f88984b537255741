// The message browser: a search, page by page, or a live tail. The search stands in the address, so it can be passed on.

import { commandLine, poll, run } from "../api.js";
import { FORMATS, chooseSchema, decoderFor } from "../decode.js";
import { button, fill, h, href, notice, row } from "../dom.js";
import { choice, field, valuesOf } from "../form.js";
import { clip, count, reason, time } from "../format.js";
import { record } from "./record.js";

/** @import { Flags } from "../api.js" */
/** @import { Place } from "../dom.js" */
/** @import { Message } from "../reports" */

const PAGE = 25;
/** A live tail forgets older ones. */
const TAIL_MAX = 200;
const FILTERS = ["key", "text", "field", "partition", "isolation"];

/** @param {{ leaderless: number[] }} found */
const unsearched = ({ leaderless }) => leaderless.length > 0 && `Partitions without a leader were not searched: ${leaderless.join(", ")}.`;

/**
 * @param {Place} place
 * @param {string} topic
 */
export function messages({ signal, query }, topic) {
  const given = (/** @type {string} */ name) => query.get(name) ?? "";
  const input = (/** @type {string} */ label, /** @type {string} */ name, more = {}) => field(label, name, { value: given(name), ...more });
  const from = choice("From", "from", [["", "the newest, backwards"], ["start", "the oldest"], ["offset", "an offset"], ["time", "a time"]], given("from"));
  const [offset, moment] = [input("Offset", "offset", { type: "number", min: 0 }), input("Time", "time", { type: "datetime-local", step: 1, value: time(Date.parse(given("time"))) })];
  const format = choice("Show values as", "format", FORMATS, given("format"));
  const live = button("Live", () => (live.ariaPressed === "true" ? stop() : tail()));
  const form = h("form", { class: "fields search" },
    h("div", { class: "row ends" }, input("Key", "key"), input("Text anywhere", "text"), input("JSON field", "field", { placeholder: "user.id=7", pattern: ".+=.*", title: "PATH=VALUE" }),
      input("Partition", "partition", { placeholder: "all", pattern: "\\d+(,\\d+)*", title: "A number, or several such as 0,3" })),
    h("div", { class: "row ends" }, from, offset, moment, choice("Transactions", "isolation", [["", "all records"], ["read_committed", "committed only"]], given("isolation")), format),
    row(h("button", { class: "primary" }, "Search"), live, button("Schema\u2026", () => chooseSchema(topic, redraw))));
  const [trouble, list, status, command] = [notice(), h("div"), h("span", { class: "dim", role: "status" }), h("code", { class: "command" })];
  const more = button("", () => search(true));
  /** @type {Message[]} */
  let shown = [];
  let decoder = decoderFor(topic, given("format"));
  let running = new AbortController();
  /** @type {{ flags: Flags, resume: string, searched: number }} */
  let last = { flags: {}, resume: "", searched: 0 };

  function redraw() {
    decoder = decoderFor(topic, valuesOf(form)("format"));
    const isOpen = [...list.children].map((node) => node.hasAttribute("open"));
    list.replaceChildren(...shown.map((message, at) => record(message, decoder, Boolean(isOpen[at]))));
  }

  function adjust() {
    const chosen = valuesOf(form)("from");
    [offset.hidden, moment.hidden] = [chosen !== "offset", chosen !== "time"];
    moment.lastElementChild?.toggleAttribute("required", !moment.hidden);
  }

  /** Ends what runs; the signal is that of what runs next. */
  function stop() {
    running.abort();
    running = new AbortController();
    if (live.ariaPressed === "true") fill(status, "The live tail has stopped.");
    live.ariaPressed = "false";
    more.hidden = true;
    fill(trouble);
    return AbortSignal.any([signal, running.signal]);
  }

  /** Empties the list for what the form asks now, and returns that as flags. */
  function begin() {
    const value = valuesOf(form);
    // The address has the time in UTC: it may be opened in another zone.
    const shared = (/** @type {string} */ name) => (name === "time" ? new Date(value(name)).toJSON() : value(name));
    const entries = [...FILTERS, "from", "offset", "time", "format"].map((name) => [name, shared(name)]).filter(([, text]) => text);
    history.replaceState(null, "", `${href("topics", topic, "messages")}${entries.length > 0 ? "?" : ""}${new URLSearchParams(entries)}`);
    const starts = new Map([["start", "start"], ["offset", value("offset") || "0"], ["time", `@${new Date(value("time")).getTime() || 0}`]]);
    shown = [];
    list.replaceChildren();
    return { ...Object.fromEntries(FILTERS.map((name) => [name, value(name)])), offset: starts.get(value("from")) };
  }

  /** @param {boolean} isResumed */
  async function search(isResumed) {
    const hadFocus = document.activeElement === more;
    const own = stop();
    if (!isResumed) last = { flags: begin(), resume: "", searched: 0 };
    fill(command, clip(commandLine("find", [topic], last.flags)));
    fill(status, "Searching\u2026");
    try {
      const found = await run("find", [topic], { ...last.flags, "max-messages": PAGE, resume: last.resume });
      if (own.aborted) return;
      last = { flags: last.flags, resume: found.resume, searched: last.searched + found.searched };
      list.append(...found.records.map((message, at) => record(message, decoder, Boolean(last.flags.key) && shown.length + at === 0)));
      shown.push(...found.records);
      const end = found.timed_out ? "The search stopped before it had seen everything." : found.has_more || unsearched(found) ? "" : "That is all.";
      fill(status, `${count(shown.length)} found in ${count(last.searched)} searched. ${end}`);
      fill(more, found.timed_out ? "Search on" : last.flags.offset ? "Later messages" : "Earlier messages");
      fill(trouble, unsearched(found));
      more.hidden = !found.has_more;
      if (hadFocus) more.focus();
    } catch (error) {
      if (own.aborted) return;
      fill(status);
      fill(trouble, reason(error));
      more.hidden = !isResumed;
    }
  }

  function tail() {
    const own = stop();
    const flags = { ...begin(), offset: "end", "max-messages": TAIL_MAX };
    let resume = "";
    live.ariaPressed = "true";
    fill(command, clip(commandLine("consume", [topic])));
    fill(status, "Waiting for new messages\u2026");
    void poll(own, 1000, async () => {
      try {
        const found = await run("find", [topic], { ...flags, resume });
        if (own.aborted) return;
        // A topic that is faster than the page is followed at its end.
        resume = found.has_more ? (await run("find", [topic], flags)).resume : found.resume;
        if (own.aborted) return;
        const fresh = found.records.reverse();
        list.prepend(...fresh.map((message) => record(message, decoder, false)));
        shown = [...fresh, ...shown].slice(0, TAIL_MAX);
        while (list.children.length > TAIL_MAX) list.lastElementChild?.remove();
        if (fresh.length > 0) fill(status, found.has_more ? "Live, newest first. The topic is faster than this page: messages are skipped." : "Live, newest first.");
        fill(trouble, unsearched(found));
      } catch (error) {
        if (!own.aborted) fill(trouble, reason(error));
      }
    });
  }

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    void search(false);
  });
  from.addEventListener("change", adjust);
  format.addEventListener("change", redraw);
  // A message that was just produced shows in the plain view of the newest ones.
  addEventListener("changed", () => live.ariaPressed !== "true" && !last.flags.offset && shown.length <= PAGE && search(false), { signal });
  adjust();
  void search(false);
  const head = h("div", { class: "record-head dim wide" }, ["Partition @ offset", "Time", "Key", "Value"].map((title) => h("span", {}, title)));
  return h("section", { class: "panel stack" }, form, trouble, h("div", {}, head, list), row(status, more), command);
}
