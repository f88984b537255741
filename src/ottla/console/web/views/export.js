// The dialog that saves the listed messages in a file.

import { bytesOf, decoderFor, plain, storedJson, wholeText } from "../decode.js";
import { dialog } from "../dialog.js";
import { fill, h, remarksOf } from "../dom.js";
import { choice, valuesOf } from "../form.js";
import { bytes, count } from "../format.js";
import { download } from "../transfer.js";

/** @import { Decoder } from "../decode.js" */
/** @import { Steps } from "../dialog.js" */
/** @import { Message } from "../reports" */

/** The browser holds the whole file in memory, several times over. */
const SIZE_MAX = 128 << 20;

/**
 * A spreadsheet would run text that begins like a formula, so such text gets an apostrophe first.
 * @param {string | number} content
 */
function cell(content) {
  const text = String(content);
  const inert = /^\s*[=+@-]/.test(text) && !/^-\d+(\.\d+)?$/.test(text) ? `'${text}` : text;
  return /[",;\t\r\n]/.test(inert) ? `"${inert.replaceAll('"', '""')}"` : inert;
}

/**
 * @param {Message[]} messages
 * @param {string} format
 */
function csv(messages, format) {
  const text = (/** @type {Uint8Array | null} */ data, /** @type {Decoder} */ decode) => (data ? wholeText(decode(data, true), data) : "");
  const rows = messages.map((message) => [
    message.partition,
    message.offset,
    message.timestamp < 0 ? "" : (new Date(message.timestamp).toJSON() ?? message.timestamp),
    text(bytesOf(message.key, message.key_base64), decoderFor(message, "key")),
    text(bytesOf(message.value, message.value_base64), decoderFor(message, "value", format)),
    message.headers.map((header) => `${header.key}=${text(bytesOf(header.value, header.value_base64), plain)}`).join("\n"),
  ]);
  return [["partition", "offset", "timestamp", "key", "value", "headers"], ...rows].map((cells) => `${cells.map(cell).join(",")}\r\n`).join("");
}

/**
 * @typedef {object} Rest The part of a search that the page has not listed.
 * @property {string} gap Why the listed messages may not be all that match. It is empty if they are.
 * @property {(look: Steps["look"]) => AsyncIterable<{ records: Message[], gap: string }>} [pages] Goes on with the search.
 */

/**
 * @param {string} topic
 * @param {{ listed: Message[], isNewestFirst: boolean, format: string }} shown
 * @param {Rest} rest
 */
export function exportMessages(topic, { listed, isNewestFirst, format }, { gap, pages }) {
  const progress = h("p", { class: "dim", role: "status" });
  const caveats = h("div", { class: "notice warn" });
  const fields = [
    choice("Format", "format", [["jsonl", "JSON Lines (exact bytes)"], ["csv", "CSV (values as shown)"]]),
    pages && choice("Messages", "extent", [["all", "All that match"], ["", `Only the ${count(listed.length)} that are listed`]]),
    h("p", { class: "dim" }, "The file has the oldest message first. To save a whole topic, use ottla consume --json."),
    progress,
    caveats,
  ];

  /** @type {(messages: Message[], missing: string) => string[]} */
  const caveatsOf = (messages, missing) => [
    missing && `The export is incomplete. ${missing}`,
    messages.some((one) => one.key_error ?? one.value_error) && "Some messages are unverified or not decoded, and a CSV file does not mark them.",
    messages.some((one) => one.transaction) && "Some messages belong to transactions that may still be aborted.",
    messages.some((one) => one.truncated) && `Messages that are too large for the console are left out: ${count(messages.filter((one) => one.truncated).length)}.`,
  ].flatMap((line) => line || []);

  /** @param {Steps["look"]} look */
  async function allMatches(look) {
    const all = [...listed];
    let [missing, size] = [gap, 0];
    for await (const page of pages?.(look) ?? []) {
      all.push(...page.records);
      missing = page.gap;
      size += JSON.stringify(page.records).length;
      fill(progress, `${count(all.length)} found so far\u2026`);
      if (size > SIZE_MAX) return { all, missing: missing && `The console saves at most ${bytes(SIZE_MAX)}.` };
    }
    return { all, missing };
  }

  const form = dialog({ title: `Export messages of ${topic}`, action: "Download", forget: preview }, fields, async (value, { look }) => {
    const { all, missing } = value("extent") ? await allMatches(look) : { all: listed, missing: gap };
    const messages = (isNewestFirst ? all.toReversed() : all).filter(({ truncated }) => !truncated);
    download(`${topic}.${value("format")}`, value("format") === "csv" ? csv(messages, format) : messages.map((message) => `${storedJson(message)}\n`).join(""));
    const lines = value("extent") ? caveatsOf(all, missing) : [];
    if (lines.length === 0) return undefined;
    fill(progress, `Saved ${count(messages.length)} messages.`);
    fill(caveats, remarksOf(lines));
    return "stay";
  });

  function preview() {
    fill(progress);
    fill(caveats, remarksOf(caveatsOf(listed, valuesOf(form)("extent") ? "" : gap)));
  }
  preview();
}
