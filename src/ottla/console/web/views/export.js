// The dialog that saves the listed messages in a file.

import { bytesOf, decoderFor, plain, storedJson, wholeText } from "../decode.js";
import { h } from "../dom.js";
import { choice, dialog } from "../form.js";
import { count } from "../format.js";
import { download } from "../transfer.js";

/** @import { Decoder } from "../decode.js" */
/** @import { Message } from "../reports" */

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
 * @param {string} topic
 * @param {Message[]} listed Oldest first, so that producing the file keeps their order.
 * @param {string} format
 */
export function exportMessages(topic, listed, format) {
  const messages = listed.filter(({ truncated }) => !truncated);
  const fields = [
    choice("Format", "format", [["jsonl", "JSON Lines (exact bytes)"], ["csv", "CSV (values as shown)"]]),
    h("p", { class: "dim" }, "The file contains the messages that this page lists, oldest first. To save a whole topic, use ottla consume --json."),
    messages.some((one) => one.key_error ?? one.value_error) && h("p", { class: "warn" }, "Some messages are unverified or not decoded, and a CSV file does not mark them."),
    messages.length < listed.length && h("p", { class: "warn" }, `Messages that are too large for the console are left out: ${count(listed.length - messages.length)}.`),
  ];
  dialog({ title: `Export ${count(messages.length)} of the messages in ${topic}`, action: "Download", isChange: false }, fields, async (value) => {
    const content = value("format") === "csv" ? csv(messages, format) : messages.map((message) => `${storedJson(message)}\n`).join("");
    download(`${topic}.${value("format")}`, content);
  });
}
