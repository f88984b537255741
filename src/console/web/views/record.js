// One message: a line, and all of it when it is opened.

import { bytesOf, plain } from "../decode.js";
import { button, fill, h, stack } from "../dom.js";
import { bytes, clip, count, time } from "../format.js";

/** @import { Decoded, Decoder } from "../decode.js" */
/** @import { Message } from "../reports" */

/** More is drawn on request: a browser takes long to lay out a megabyte. */
const SHOWN_MAX = 20_000;

/**
 * @param {string} title
 * @param {Uint8Array | null} data
 * @param {Decoded} decoded
 */
function part(title, data, { text, format, problem }) {
  if (data === null) return [h("p", { class: "dim" }, `${title}: null`)];
  const body = h("pre", { class: format, tabindex: 0 }, clip(text, SHOWN_MAX));
  const all = button(`Show all ${count(text.length)} characters`, () => {
    fill(body, text);
    all.remove();
  });
  return [h("p", { class: "dim" }, `${title} \u00b7 ${bytes(data.length)} \u00b7 ${format}`), problem && h("p", { class: "warn" }, problem), body, text.length > SHOWN_MAX && h("div", {}, all)];
}

/**
 * @param {Message} message
 * @param {Promise<Decoder>} decoder
 * @param {boolean} isOpen
 */
export function record(message, decoder, isOpen) {
  const [key, value] = [bytesOf(message.key, message.key_base64), bytesOf(message.value, message.value_base64)];
  const [keyLine, valueLine] = [h("span", { class: "mono" }), h("span", { class: "mono" })];
  const where = h("span", { class: "dim", title: "partition and offset" }, `${message.partition} @ ${message.offset}`);
  const node = h("details", { class: "record" }, h("summary", {}, where, h("span", { class: "dim" }, time(message.timestamp)), keyLine, valueLine));
  const line = (/** @type {Uint8Array | null} */ data, /** @type {Decoder} */ decode) => (data ? clip(decode(data, true).text) : h("span", { class: "dim" }, "null"));
  fill(keyLine, line(key, plain));
  void decoder.then((decode) => fill(valueLine, line(value, decode)));
  node.addEventListener("toggle", async () => {
    const [decode, nothing] = [await decoder, new Uint8Array()];
    const headers = message.headers.slice(0, 1000).map((header) => {
      const data = bytesOf(header.value, header.value_base64);
      return `${clip(header.key)}: ${data ? clip(plain(data, true).text) : "null"}`;
    });
    node.append(stack(
      message.truncated && h("p", { class: "warn" }, "Only the beginning of this message is shown; ottla consume prints all of it."),
      part("Key", key, plain(key ?? nothing, false)),
      part("Value", value, decode(value ?? nothing, false)),
      headers.length > 0 && [h("p", { class: "dim" }, `Headers \u00b7 ${count(message.headers.length)}`), h("pre", { tabindex: 0 }, headers.join("\n"))],
    ));
  }, { once: true });
  node.open = isOpen;
  return node;
}
