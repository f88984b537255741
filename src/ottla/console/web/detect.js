// Recognises what bytes hold when nobody has said so: text, a number, a UUID, or the header of a schema registry.

import { fromHex, toHex } from "./format.js";

/** @param {Uint8Array} data */
const viewOf = (data) => new DataView(data.buffer, data.byteOffset, data.length);

/** @param {Uint8Array} data */
const digits = (data) => toHex(data).replaceAll(" ", "");

/**
 * The text, or null for bytes that are not text. Small numbers and registry headers are valid UTF-8, but they begin with a zero.
 * @param {Uint8Array} data
 */
export function asText(data) {
  const controls = data.subarray(0, 1000).filter((byte) => byte < 32 && ![9, 10, 13, 27].includes(byte)).length;
  if (data[0] === 0 || controls > Math.min(1000, data.length) / 10) return null;
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    return null;
  }
}

/**
 * Reads 4 or 8 bytes as Kafka's serializers write an integer, and 16 as a UUID.
 * @param {Uint8Array} data
 */
export function asFixed(data) {
  if (data.length === 4) return { text: String(viewOf(data).getInt32(0)), format: "Int32" };
  if (data.length === 8) return { text: String(viewOf(data).getBigInt64(0)), format: "Int64" };
  return data.length === 16 ? { text: digits(data).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"), format: "UUID" } : null;
}

/**
 * The binary keys, in hexadecimal, that the console would show as this text.
 * @param {string} text
 */
export function binaryKeys(text) {
  const keys = /^([0-9a-f]{2}( [0-9a-f]{2})*|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$/i.test(text) ? [text.replace(/[ -]/g, "")] : [];
  const sizes = /^(0|-?[1-9]\d*)$/.test(text) ? [32, 64].filter((bits) => BigInt.asIntN(bits, BigInt(text)) === BigInt(text)) : [];
  return [...keys.filter((key) => asText(fromHex(key)) === null), ...sizes.map((bits) => BigInt.asUintN(bits, BigInt(text)).toString(16).padStart(bits / 4, "0"))];
}

/**
 * A registry's serializer writes a zero and the schema's id before the data. Ids are counted up from 1, so they stay small.
 * @param {Uint8Array} data
 */
export function schemaIdOf(data) {
  return (data.length > 5 && data[0] === 0 && data[1] === 0 && viewOf(data).getUint32(1)) || undefined;
}
