// Turns the bytes of a message into text. Whatever needs a schema has been decoded by the node.

import { asFixed, asText, schemaIdOf } from "./detect.js";
import { fromBase64, reason, toHex } from "./format.js";
import { indented, unescaped } from "./json.js";

/** @import { Message } from "./reports" */

/**
 * @typedef {object} Decoded
 * @property {string} text
 * @property {string} format
 * @property {boolean} [isJson] The text is JSON, whatever the bytes were.
 * @property {boolean} [isGuess] Only the length of the bytes speaks for this format.
 * @property {number | string} [schemaId] From the header of a schema registry's serializer.
 * @property {boolean} [isUnverified] The text may come from the wrong schema.
 * @property {string} [problem]
 */
/** @typedef {(data: Uint8Array, isLine: boolean) => Decoded} Decoder With `isLine` the text is not laid out, and hex is cut short. */

/** @type {[string, string][]} */
export const FORMATS = [["", "Auto"], ["json", "JSON"], ["text", "Text"], ["hex", "Hex"], ["avro", "Avro"], ["protobuf", "Protobuf"]];

/**
 * @param {string | null} text
 * @param {string | undefined} base64
 */
export const bytesOf = (text, base64) => (base64 !== undefined ? fromBase64(base64) : text === null ? null : new TextEncoder().encode(text));

/** @type {Decoder} */
function hex(data, isLine) {
  if (isLine) return { text: toHex(data.subarray(0, 120)), format: "Hex" };
  const lines = Array.from({ length: Math.ceil(data.length / 16) }, (_, line) => {
    const piece = data.subarray(line * 16, line * 16 + 16);
    const letters = String.fromCharCode(...piece.map((byte) => (byte >= 32 && byte < 127 ? byte : 46)));
    return `${(line * 16).toString(16).padStart(6, "0")}  ${toHex(piece).padEnd(47)}  ${letters}`;
  });
  return { text: lines.join("\n"), format: "Hex" };
}

/**
 * All of the text, for use outside the page. Hex is only the digits.
 * @param {Decoded} decoded
 * @param {Uint8Array} data
 */
export const wholeText = (decoded, data) => (decoded.format === "Hex" ? toHex(data) : decoded.text);

/** @type {Decoder} */
const text = (data) => ({ text: new TextDecoder("utf-8", { ignoreBOM: true }).decode(data), format: "Text" });

/** @type {Decoder} */
function json(data, isLine) {
  const source = text(schemaIdOf(data) ? data.subarray(5) : data, isLine).text;
  JSON.parse(source);
  const readable = unescaped(source);
  return { text: isLine ? readable : indented(readable), format: "JSON", isJson: true, schemaId: schemaIdOf(data) };
}

/**
 * What can be read of data behind a registry's header without its schema.
 * @type {Decoder}
 */
function framed(data, isLine) {
  try {
    if (/^[[{]/.test(String.fromCharCode(data[5] ?? 0))) return json(data, isLine);
  } catch {
    // Binary data may start with a bracket too.
  }
  return { ...hex(isLine ? data.subarray(5) : data, isLine), schemaId: schemaIdOf(data) };
}

/**
 * Text, JSON, an integer, data with a registry's header, or hex: whichever the bytes are.
 * @type {Decoder}
 */
export function plain(data, isLine) {
  const source = asText(data);
  if (source === null) {
    const number = data[0] === 0 && data.length <= 8 && asFixed(data);
    return number ? { ...number, isGuess: true } : (schemaIdOf(data) ? framed : hex)(data, isLine);
  }
  try {
    return (/^\s*[[{]/.test(source) ? json : text)(data, isLine);
  } catch {
    return text(data, isLine);
  }
}

/**
 * A binary key that has the length of an integer or a UUID usually is one.
 * @type {Decoder}
 */
function keyDecoder(data, isLine) {
  const decoded = plain(data, isLine);
  const fixed = decoded.format === "Hex" && !decoded.schemaId && asFixed(data);
  return fixed ? { ...fixed, isGuess: true } : decoded;
}

/** @param {string} format As a registry spells it. */
export const formatName = (format) => new Map([["AVRO", "Avro"], ["PROTOBUF", "Protobuf"], ["JSON", "JSON Schema"]]).get(format) ?? format;

/**
 * The message without the fields that decoding has added.
 * @param {Message} message
 */
export const storedJson = (message) => JSON.stringify(message, (name, value) => (/^(key|value)_(schema|text|error)$/.test(name) ? undefined : value));

/**
 * The decoder for the key or the value of one message. What does not fit the format is shown as it is, with the reason.
 * @param {Message} message
 * @param {"key" | "value"} side
 * @param {string} [format] One of FORMATS.
 * @returns {Decoder}
 */
export function decoderFor(message, side, format = "") {
  const [schema, source, error] = [message[`${side}_schema`], message[`${side}_text`], message[`${side}_error`]];
  const [chosen, detect] = [new Map([["json", json], ["text", text], ["hex", hex]]).get(format), side === "key" ? keyDecoder : plain];
  const schemaId = schema?.id ?? undefined;
  return (data, isLine) => {
    try {
      if (chosen) return chosen(data, isLine);
    } catch (failure) {
      return { ...detect(data, isLine), problem: `Not decoded: ${reason(failure)}` };
    }
    if (source !== undefined) {
      const doubt = error ? { isUnverified: true, problem: `Unverified: ${error}` } : {};
      return { text: isLine ? source : indented(source), format: formatName(schema?.format ?? ""), isJson: true, schemaId, ...doubt };
    }
    const why = error ?? (format === "avro" && "Avro can't be read without its schema: enter it under Filters > Schema");
    const detected = detect(data, isLine);
    return why ? { ...detected, schemaId: detected.isGuess ? undefined : schemaId, problem: `Not decoded: ${why}` } : detected;
  };
}
