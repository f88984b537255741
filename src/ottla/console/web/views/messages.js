// The message browser: a search, page by page, or a live tail. The search stands in the address, so it can be passed on.

import { commandLine, poll, run } from "../api.js";
import { button, fill, h, href, notice, row, sentence } from "../dom.js";
import { clip, count, reason } from "../format.js";
import { chooseSchema, pasted } from "../pasted.js";
import { exportMessages } from "./export.js";
import { record } from "./record.js";
import { searchForm } from "./search.js";

/** @import { Flags } from "../api.js" */
/** @import { Place } from "../dom.js" */
/** @import { Message, Reports } from "../reports" */

/** A live tail forgets older ones. */
const TAIL_MAX = 200;
const NO_MORE = "There are no more.";

/**
 * Says which parts of the topic the search could not read. It is empty if there are none.
 * @param {Reports["find"]} found
 */
const unsearched = ({ leaderless, unreadable, undecoded, warnings = [] }) => [
  ...warnings.map((warning) => `Check the search: ${warning}.`),
  undecoded && `A match may be missing, because ${count(undecoded.records)} of the messages could not be decoded with certainty: ${undecoded.reason}.`,
  leaderless.length > 0 && `Partitions without a leader were not searched: ${leaderless.join(", ")}.`,
  ...unreadable.map(({ partition, offset, reason: why }) => `Partition ${partition} could not be read at offset ${offset}: ${why}.`),
].filter(Boolean).join(" ");

/** @param {Reports["find"]} found */
function conclusion(found) {
  if (found.timed_out) return "The search stopped before it had seen everything.";
  if (found.uncommitted.length > 0) return `An open transaction hides the newest messages of partition ${clip(found.uncommitted.join(", "))}.`;
  return found.has_more || unsearched(found) ? "" : NO_MORE;
}

/**
 * @param {Place} place
 * @param {string} topic
 */
export function messages({ signal, query }, topic) {
  const live = button("Live", () => (live.ariaPressed === "true" ? stop() : tail()));
  const save = button("Export", () => exportMessages(topic, last.flags.offset ? shown : shown.toReversed(), form.format()));
  const form = searchForm(query, [live, save], button("Schema\u2026", () => chooseSchema(topic, restart)));
  const [trouble, list, status, command] = [notice(), h("div"), h("span", { class: "dim", role: "status" }), h("code", { class: "command" })];
  const more = button("", () => search(true));
  /** @type {Message[]} */
  let shown = [];
  let input = "";
  let running = new AbortController();
  /** @type {{ flags: Flags, resume: string, searched: number }} */
  let last = { flags: {}, resume: "", searched: 0 };

  function restart() {
    if (live.ariaPressed === "true") tail();
    else void search(false);
  }

  function redraw() {
    const isOpen = [...list.children].map((node) => node.hasAttribute("open"));
    list.replaceChildren(...shown.map((message, at) => record(message, form.format(), Boolean(isOpen[at]))));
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
    const address = String(form.query());
    history.replaceState(null, "", `${href("topics", topic, "messages")}${address && "?"}${address}`);
    shown = [];
    list.replaceChildren();
    save.disabled = true;
    input = pasted(topic, form.format());
    return form.flags();
  }

  /** @param {boolean} isResumed */
  async function search(isResumed) {
    const hadFocus = document.activeElement === more;
    const own = stop();
    if (!isResumed) last = { flags: begin(), resume: "", searched: 0 };
    fill(command, clip(commandLine("find", [topic], last.flags)));
    fill(status, "Searching\u2026");
    try {
      const found = await run("find", [topic], { ...last.flags, resume: last.resume }, input);
      if (own.aborted) return;
      last = { flags: last.flags, resume: found.resume, searched: last.searched + found.searched };
      list.append(...found.records.map((message, at) => record(message, form.format(), Boolean(last.flags.key) && shown.length + at === 0)));
      shown.push(...found.records);
      save.disabled = shown.length === 0;
      const isWholeTopic = !last.flags.partition && !last.flags.isolation && (last.flags.offset ?? "start") === "start";
      const isEmpty = isWholeTopic && last.searched === 0 && conclusion(found) === NO_MORE;
      fill(status, isEmpty ? "This topic has no messages." : `${count(shown.length)} found in ${count(last.searched)} searched. ${conclusion(found)}`);
      fill(more, found.timed_out ? "Continue search" : last.flags.offset ? "Newer messages" : "Older messages");
      const warnings = found.remarks.filter((line) => line.startsWith("warning: the mirror "));
      fill(trouble, sentence(clip([unsearched(found), ...warnings].join(" ").trim(), 2000)));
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
    // The tail lists the newest message first, as a search without a start does.
    last = { flags: {}, resume: "", searched: 0 };
    live.ariaPressed = "true";
    fill(command, clip(commandLine("consume", [topic], { decode: true })));
    fill(status, "Waiting for new messages\u2026");
    void poll(own, 1000, async () => {
      try {
        const found = await run("find", [topic], { ...flags, resume }, input);
        if (own.aborted) return;
        // A topic that is faster than the page is followed at its end.
        resume = found.has_more ? (await run("find", [topic], flags)).resume : found.resume;
        if (own.aborted) return;
        const fresh = found.records.reverse();
        list.prepend(...fresh.map((message) => record(message, form.format(), false)));
        shown = [...fresh, ...shown].slice(0, TAIL_MAX);
        save.disabled = shown.length === 0;
        while (list.children.length > TAIL_MAX) list.lastElementChild?.remove();
        if (fresh.length > 0) fill(status, found.has_more ? "Live, newest first. The topic is faster than this page: messages are skipped." : "Live, newest first.");
        fill(trouble, sentence(clip(unsearched(found), 2000)));
      } catch (error) {
        if (!own.aborted) fill(trouble, reason(error));
      }
    });
  }

  form.node.addEventListener("submit", (event) => {
    event.preventDefault();
    void search(false);
  });
  form.formatField.addEventListener("change", () => (input === pasted(topic, form.format()) ? redraw() : restart()));
  // A message that was just produced shows on the first page of the newest ones.
  addEventListener("changed", () => live.ariaPressed !== "true" && !last.flags.offset && shown.length <= Number(last.flags["max-messages"]) && search(false), { signal });
  addEventListener("emptied", () => search(false), { signal });
  void search(false);
  const head = h("div", { class: "record-head dim wide" }, ["Partition @ offset", "Timestamp", "Key", "Value"].map((title) => h("span", {}, title)));
  return h("section", { class: "panel stack" }, form.node, trouble, h("div", {}, head, list), row(status, more), command);
}
