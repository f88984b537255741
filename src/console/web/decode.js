// Turns the bytes of a message into text. A schema is kept in this browser, one for each topic.

import { avroDecoder } from "./avro.js";
import { h } from "./dom.js";
import { dialog, field } from "./form.js";
import { fromBase64, reason, toHex } from "./format.js";
import { protobufDecoder } from "./protobuf.js";

/** @typedef {{ text: string, format: string, problem?: string }} Decoded */
/** @typedef {(data: Uint8Array, isLine: boolean) => Decoded} Decoder With `isLine` the beginning is enough, on one line. */
/** @typedef {{ text: string, message: string }} Schema */

/** @type {[string, string][]} */
export const FORMATS = [["", "what fits"], ["json", "JSON"], ["text", "text"], ["hex", "hex"], ["avro", "Avro"], ["protobuf", "Protobuf"]];

/**
 * @param {string | null} text
 * @param {string | undefined} base64
 */
export const bytesOf = (text, base64) => (base64 !== undefined ? fromBase64(base64) : text === null ? null : new TextEncoder().encode(text));

/** @type {Decoder} */
function hex(data, isLine) {
  if (isLine) return { text: toHex(data.subarray(0, 120)), format: "hex" };
  const lines = Array.from({ length: Math.ceil(data.length / 16) }, (_, line) => {
    const piece = data.subarray(line * 16, line * 16 + 16);
    const letters = String.fromCharCode(...piece.map((byte) => (byte >= 32 && byte < 127 ? byte : 46)));
    return `${(line * 16).toString(16).padStart(6, "0")}  ${toHex(piece).padEnd(47)}  ${letters}`;
  });
  return { text: lines.join("\n"), format: "hex" };
}

/** @type {Decoder} */
const text = (data, isLine) => ({ text: new TextDecoder("utf-8", { ignoreBOM: true }).decode(isLine ? data.subarray(0, 1300) : data), format: "text" });

/**
 * Indents without parsing numbers, which would round those of more than 53 bits.
 * @param {string} source
 */
function indented(source) {
  let depth = 0;
  const line = (/** @type {number} */ step) => `\n${"  ".repeat(Math.min(20, (depth += step)))}`;
  return source.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    return token === "," ? `,${line(0)}` : token === ":" ? ": " : token.trim();
  });
}

/** @type {Decoder} */
function json(data, isLine) {
  if (isLine) return text(data, true);
  const source = text(data, false).text;
  JSON.parse(source);
  return { text: indented(source), format: "JSON" };
}

/**
 * JSON, text or hex, whichever the bytes are.
 * @type {Decoder}
 */
export function plain(data, isLine) {
  let source;
  try {
    source = new TextDecoder("utf-8", { fatal: true }).decode(data);
  } catch {
    return hex(data, isLine);
  }
  try {
    return (/^\s*[[{]/.test(source) ? json : text)(data, isLine);
  } catch {
    return text(data, isLine);
  }
}

/**
 * @param {string} format
 * @param {(data: Uint8Array) => unknown} read
 * @returns {Decoder}
 */
function structured(format, read) {
  const exact = (/** @type {string} */ _, /** @type {unknown} */ value) => {
    if (typeof value === "bigint") return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
    return typeof value === "number" && !Number.isFinite(value) ? String(value) : value;
  };
  return (data, isLine) => ({ text: JSON.stringify(read(data), exact, isLine ? 0 : 2), format });
}

/** @param {Schema} schema */
const isAvro = (schema) => /^\s*["[{]/.test(schema.text);

/** @param {Schema} schema */
const compile = async (schema) => (isAvro(schema) ? structured("Avro", avroDecoder(schema.text)) : structured("Protobuf", await protobufDecoder(schema.text, schema.message)));

/**
 * @param {string} topic
 * @returns {Schema | null}
 */
const schemaOf = (topic) => JSON.parse(localStorage.getItem(`schema ${topic}`) ?? "null");

/**
 * What does not fit the format is shown as it is, with the reason.
 * @param {string} topic
 * @param {string} format One of FORMATS.
 * @returns {Promise<Decoder>}
 */
export async function decoderFor(topic, format) {
  /** @returns {Promise<Decoder>} */
  async function choose() {
    const schema = schemaOf(topic);
    if (schema && ["", isAvro(schema) ? "avro" : "protobuf"].includes(format)) return compile(schema);
    if (format === "protobuf") return compile({ text: "", message: "" });
    if (format === "avro") throw new Error("Avro can't be read without its schema: give it under Schema");
    return new Map([["json", json], ["text", text], ["hex", hex]]).get(format) ?? plain;
  }
  const decode = await choose().catch((error) => /** @type {Decoder} */ (() => {
    throw error;
  }));
  return (data, isLine) => {
    try {
      return decode(data, isLine);
    } catch (error) {
      return { ...plain(data, isLine), problem: `Not decoded: ${reason(error)}` };
    }
  };
}

/**
 * Asks for the schema of a topic's values.
 * @param {string} topic
 * @param {() => void} changed
 */
export function chooseSchema(topic, changed) {
  const known = schemaOf(topic);
  const source = field("An Avro schema (.avsc) or Protobuf definitions (.proto); empty for none", "text", { rows: 12, value: known?.text ?? "" });
  const file = h("input", { type: "file", "aria-label": "Read the schema from a file" });
  file.addEventListener("change", async () => {
    const [area, chosen] = [source.querySelector("textarea"), file.files?.[0]];
    if (area && chosen) area.value = await chosen.text();
  });
  const message = field("Protobuf message", "message", { value: known?.message ?? "", placeholder: "the first one" });
  const about = h("p", { class: "dim" }, "It stays in this browser. The header that a schema registry's serializer puts before a value is skipped.");
  dialog({ title: `Schema of ${topic}`, action: "Use" }, [source, file, message, about], async (value) => {
    const schema = { text: value("text").trim(), message: value("message").trim() };
    if (schema.text) {
      await compile(schema);
      localStorage.setItem(`schema ${topic}`, JSON.stringify(schema));
    } else {
      localStorage.removeItem(`schema ${topic}`);
    }
    changed();
  });
}
