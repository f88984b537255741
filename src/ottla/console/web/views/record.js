// One message: a line, and all of it when it is opened.

import { user } from "../api.js";
import { bytesOf, decoderFor, plain, storedJson, wholeText } from "../decode.js";
import { badge, button, fill, h, row, stack } from "../dom.js";
import { bytes, clip, count, time, toHex } from "../format.js";
import { coloured, tree } from "../json.js";
import { copyButton, download } from "../transfer.js";
import { produce } from "./produce.js";
import { schemaLink } from "./schemas.js";

/** @import { Decoder } from "../decode.js" */
/** @import { Message } from "../reports" */

/** More is drawn on request: a browser takes long to lay out a megabyte. */
const SHOWN_MAX = 20_000;
/** Longer JSON is shown without colours and folds, which take several elements a line. */
const COLOURED_MAX = 300_000;

/**
 * Bytes that are not plainly text or JSON carry the name of their format.
 * @param {Uint8Array | null} data
 * @param {Decoder} decode
 */
function line(data, decode) {
  if (!data) return h("span", { class: "dim" }, "null");
  const { text, format, schemaId, isJson, isUnverified } = decode(data, true);
  if (!text) return h("span", { class: "dim" }, "empty");
  const tag = schemaId ? `schema ${clip(String(schemaId), 10)}${isUnverified ? ", unverified" : ""}` : !["Text", "JSON"].includes(format) && format;
  return h("span", { "data-format": tag }, isJson ? coloured(clip(text)) : clip(text));
}

/**
 * @param {string} title
 * @param {Uint8Array | null} data
 * @param {Decoder} decode
 */
function part(title, data, decode) {
  if (data === null) return h("p", { class: "dim" }, `${title}: null`);
  const decoded = decode(data, false);
  const { text, format, problem, isJson, isGuess, schemaId } = decoded;
  const content = (/** @type {string} */ shown) => (isJson && shown.length <= COLOURED_MAX ? tree(shown) : shown);
  const body = h("pre", { class: isJson ? "json" : format === "Hex" && "hex", tabindex: 0 }, content(clip(text, SHOWN_MAX)));
  const all = button(`Show all ${count(text.length)} characters`, () => {
    fill(body, content(text));
    all.remove();
  });
  const about = [title, bytes(data.length), format, isGuess && `hex ${toHex(data)}`].filter(Boolean).join(" \u00b7 ");
  return stack(
    row(h("span", { class: "dim grow" }, about, schemaId ? [", ", schemaLink(schemaId)] : []), copyButton(`Copy ${title.toLowerCase()}`, () => wholeText(decoded, data))),
    problem && h("p", { class: "warn" }, problem),
    body,
    text.length > SHOWN_MAX && h("div", {}, all),
  );
}

/** @param {Message} message */
function headers({ headers: all }) {
  const lines = all.slice(0, 1000).map((header) => {
    const data = bytesOf(header.value, header.value_base64);
    return `${clip(header.key)}: ${data ? clip(plain(data, true).text) : "null"}`;
  });
  return all.length > 0 && stack(h("p", { class: "dim" }, `Headers \u00b7 ${count(all.length)}`), h("pre", { tabindex: 0 }, lines.join("\n")));
}

/**
 * @param {Message} message
 * @param {string} format
 * @param {boolean} isOpen
 */
export function record(message, format, isOpen) {
  const { topic, partition, offset } = message;
  const [key, value] = [bytesOf(message.key, message.key_base64), bytesOf(message.value, message.value_base64)];
  const [keyDecoder, valueDecoder] = [decoderFor(message, "key"), decoderFor(message, "value", format)];
  const valueLine = h("span", { class: "mono" }, message.transaction && [badge(`transaction ${message.transaction}`, "warn"), " "], line(value, valueDecoder));
  const where = h("span", { class: "dim", title: "partition and offset" }, `${partition} @ ${offset}`);
  const summary = h("summary", {}, where, h("span", { class: "dim" }, time(message.timestamp)), h("span", { class: "mono" }, line(key, keyDecoder)), valueLine);
  const node = h("details", { class: "record" }, summary);
  node.addEventListener("toggle", () => {
    const actions = message.truncated ? h("p", { class: "warn" }, "Only the beginning of this message is shown; ottla consume prints all of it.") : row(
      user.may_change && button("Send again", () => produce(topic, message)),
      copyButton("Copy message", () => storedJson(message)),
      value && button("Download value", () => download(`${topic}-${partition}-${offset}.bin`, value)),
    );
    node.append(stack(actions, part("Key", key, keyDecoder), part("Value", value, valueDecoder), headers(message)));
  }, { once: true });
  node.open = isOpen;
  return node;
}
