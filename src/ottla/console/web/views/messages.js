// The message browser: a search, page by page, or a live tail. The search stands in the address, so it can be passed on.

import { commandLine, poll, run } from "../api.js";
import { button, fill, h, href, notice, row, sentence } from "../dom.js";
import { clip, count, reason, time } from "../format.js";
import { chooseSchema, pasted } from "../pasted.js";
import { exportMessages } from "./export.js";
import { record } from "./record.js";
import { searchForm } from "./search.js";

/** @import { Flags } from "../api.js" */
/** @import { Steps } from "../dialog.js" */
/** @import { Place } from "../dom.js" */
/** @import { Message, Reports } from "../reports" */

/** A live tail forgets older ones. */
const TAIL_MAX = 200;
/** The most that `ottla find` returns at once. */
const PAGE_MAX = 1000;
const SKIPPED = "Messages were skipped here.";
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
  if (found.has_more) return "There may be more.";
  return unsearched(found) ? "" : NO_MORE;
}

/** @type {(found: Reports["find"]) => string} Why more messages may match than were found up to here. */
const gapAfter = (found) => [conclusion(found) !== NO_MORE && conclusion(found), unsearched({ ...found, warnings: [] })].filter(Boolean).join(" ");

/** @type {(resume: string) => Map<number, number>} The position in each partition. */
const positions = (resume) => new Map(resume.split(",").map((place) => /** @type {[number, number]} */ (place.split(":").map(Number))));

/**
 * @param {Place} place
 * @param {string} topic
 */
export function messages({ signal, query }, topic) {
  const live = button("Live", () => (live.ariaPressed === "true" ? stop() : tail()));
  const save = button("Export", () => {
    const listing = { listed: [...shown], isNewestFirst: !last.flags.offset, format: form.format() };
    exportMessages(topic, listing, { gap, pages: more.hidden ? undefined : furtherPages });
  });
  const form = searchForm(query, [live, save], button("Schema\u2026", () => chooseSchema(topic, restart)));
  const [trouble, list, status, command] = [notice(), h("div"), h("span", { class: "dim", role: "status" }), h("code", { class: "command" })];
  const more = button("", () => search(true));
  /** @type {Message[]} */
  let shown = [];
  /** @type {WeakSet<Message>} The live tail has skipped messages before each of these. */
  const afterGap = new WeakSet();
  let gap = "";
  let input = "";
  let running = new AbortController();
  /** @type {{ flags: Flags, resume: string, searched: number }} */
  let last = { flags: {}, resume: "", searched: 0 };

  function restart() {
    if (live.ariaPressed === "true") tail();
    else void search(false);
  }

  /** @type {(message: Message, isOpen: boolean) => Node[]} */
  const lines = (message, isOpen) => [record(message, form.format(), isOpen), ...(afterGap.has(message) ? [h("p", { class: "gap warn" }, SKIPPED)] : [])];

  function redraw() {
    const isOpen = [...list.querySelectorAll(".record")].map((node) => node.hasAttribute("open"));
    list.replaceChildren(...shown.flatMap((message, at) => lines(message, Boolean(isOpen[at]))));
  }

  /** @param {Steps["look"]} look */
  async function* furtherPages(look) {
    for (let { resume } = last; ;) {
      const found = await look("find", [topic], { ...last.flags, resume, "max-messages": PAGE_MAX }, input);
      yield { records: found.records, gap: gapAfter(found) };
      if (!found.has_more || found.resume === resume) return;
      ({ resume } = found);
    }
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
    gap = "";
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
      gap = gapAfter(found);
      save.disabled = shown.length === 0;
      const isWholeTopic = !last.flags.partition && last.flags.isolation !== "read_committed" && (last.flags.offset ?? "start") === "start";
      const isEmpty = isWholeTopic && last.searched === 0 && conclusion(found) === NO_MORE;
      fill(status, isEmpty ? "This topic has no messages." : `${count(shown.length)} found in ${count(last.searched)} searched. ${conclusion(found)}`);
      fill(more, found.timed_out ? "Continue search" : last.flags.offset ? "Newer messages" : "Older messages");
      const warnings = found.facts.doubts_about_schemas;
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
    const flags = { ...begin(), offset: undefined, "max-messages": TAIL_MAX };
    let [offset, resume, skipped] = ["end", "", ""];
    // The tail lists the newest message first, as a search without a start does.
    last = { flags: {}, resume: "", searched: 0 };
    live.ariaPressed = "true";
    fill(command, clip(commandLine("consume", [topic], { decode: true })));
    fill(status, "Waiting for new messages\u2026");

    /** The newest messages since the last look. A topic that is faster than the page is followed at its end. */
    async function newest() {
      const found = await run("find", [topic], { ...flags, offset, resume }, input);
      if (!found.has_more) return { found, fresh: found.records.toReversed(), end: found.resume, isAfterGap: false };
      const [seen, { resume: end }] = [positions(resume), await run("find", [topic], { ...flags, offset: "end" }, input)];
      const { records } = await run("find", [topic], { ...flags, resume: end }, input);
      return { found, fresh: records.filter((one) => one.offset >= (seen.get(one.partition) ?? 0)), end, isAfterGap: true };
    }

    void poll(own, 1000, async () => {
      try {
        const { found, fresh, end, isAfterGap } = await newest();
        if (own.aborted) return;
        resume = end;
        // Once every partition has a position, one that lacks it is new, and is read from its start.
        if (found.leaderless.length === 0) offset = "start";
        const oldest = fresh.at(-1);
        if (isAfterGap && oldest) afterGap.add(oldest);
        if (isAfterGap) skipped = ` The topic was faster than this page at ${time(Date.now()).slice(11)}, so messages were skipped.`;
        list.prepend(...fresh.flatMap((message) => lines(message, false)));
        shown = [...fresh, ...shown].slice(0, TAIL_MAX);
        gap = skipped.trim();
        save.disabled = shown.length === 0;
        for (const node of [...list.querySelectorAll(".record")].slice(TAIL_MAX)) node.remove();
        for (const node of list.querySelectorAll(".gap + .gap")) node.remove();
        fill(status, shown.length > 0 ? "Live, newest first." : "Waiting for new messages\u2026", skipped);
        fill(trouble, sentence(clip(unsearched(found), 2000)));
      } catch (error) {
        if (own.aborted) return;
        fill(status, "The live tail is interrupted.", skipped);
        fill(trouble, reason(error));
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
