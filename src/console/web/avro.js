// Avro's binary encoding, read with the writer's schema. The libraries for it compile code at run time, which the pages' policy forbids.

import { Cursor, fields, unzigzag, utf8 } from "./binary.js";
import { toHex } from "./format.js";

/** @typedef {(cursor: Cursor, depth: number) => unknown} Read */
/**
 * @typedef {string | Union | {
 *   type: Type, name?: string, namespace?: string, fields?: { name: string, type: Type }[], symbols?: string[],
 *   items?: Type, values?: Type, size?: number, logicalType?: string, scale?: number,
 * }} Type
 */
/** @typedef {Array<Type>} Union */

const long = (/** @type {Cursor} */ cursor) => unzigzag(cursor.varint());
const sized = (/** @type {Cursor} */ cursor) => cursor.take(long(cursor));

/** @type {[string, Read][]} */
const PRIMITIVES = [
  ["null", () => null],
  ["boolean", (cursor) => cursor.take(1)[0] === 1],
  ["int", long],
  ["long", long],
  ["float", (cursor) => Number(cursor.view(4).getFloat32(0, true).toPrecision(7))],
  ["double", (cursor) => cursor.view(8).getFloat64(0, true)],
  ["bytes", (cursor) => toHex(sized(cursor))],
  ["string", (cursor) => utf8(sized(cursor))],
];

/** The digits of a second in each type that is a point in time. */
const MOMENTS = new Map([["timestamp-millis", 3], ["timestamp-micros", 6], ["timestamp-nanos", 9]]);

/**
 * @param {bigint} value Since 1970.
 * @param {number} digits
 */
function moment(value, digits) {
  const second = 10n ** BigInt(digits);
  const fraction = ((value % second) + second) % second;
  return new Date(Number((value - fraction) / second) * 1000).toJSON()?.replace("000Z", `${String(fraction).padStart(digits, "0")}Z`) ?? value;
}

/**
 * @param {string} hex Two's complement, big endian.
 * @param {number} scale
 */
function decimal(hex, scale) {
  const digits = hex.replaceAll(" ", "");
  if (digits.length > 128 || scale > 200) return hex;
  const value = BigInt.asIntN(digits.length * 4, BigInt(`0x0${digits}`));
  const text = String(value < 0n ? -value : value).padStart(scale + 1, "0");
  return `${value < 0n ? "-" : ""}${text.slice(0, text.length - scale)}${scale > 0 ? `.${text.slice(-scale)}` : ""}`;
}

/**
 * Calls `item` for each item of an array or a map.
 * @param {Cursor} cursor
 * @param {() => void} item
 */
function blocks(cursor, item) {
  for (let count = long(cursor); count !== 0n; count = long(cursor)) {
    // A negative count is followed by the block's size.
    if (count < 0n) long(cursor);
    for (let left = count < 0n ? -count : count; left > 0n; left--) item();
  }
}

/**
 * @template T
 * @param {T[]} options
 * @param {Cursor} cursor
 */
function pick(options, cursor) {
  const index = long(cursor);
  const option = options[Number(index)];
  if (option === undefined) throw new Error(`the schema has no alternative ${index}`);
  return option;
}

/**
 * @param {Type | undefined} type
 * @param {string} namespace
 * @param {Map<string, Read>} named
 * @returns {Read}
 */
function compile(type, namespace, named) {
  if (typeof type === "string") {
    const known = named.get(`${namespace}.${type}`) ?? named.get(type);
    if (!known) throw new Error(`the schema does not define the type ${type}`);
    return known;
  }
  if (!type) throw new Error("a type is missing in the schema");
  /** @type {Read} */
  let read;
  /** @type {Read} */
  const counted = (cursor, depth) => {
    cursor.step(depth);
    return read(cursor, depth + 1);
  };
  if (Array.isArray(type)) {
    const branches = type.map((branch) => compile(branch, namespace, named));
    read = (cursor, depth) => pick(branches, cursor)(cursor, depth);
    return counted;
  }
  const fullName = type.name?.includes(".") ? type.name : [type.namespace ?? namespace, type.name].filter(Boolean).join(".");
  const inner = (/** @type {Type | undefined} */ part) => compile(part, type.name ? fullName.split(".").slice(0, -1).join(".") : namespace, named);
  // Before its fields, which may name it.
  if (type.name) named.set(fullName, counted);
  if (type.type === "record" || type.type === "error") {
    const parts = (type.fields ?? []).map((field) => ({ name: field.name, read: inner(field.type) }));
    read = (cursor, depth) => parts.reduce((record, part) => Object.assign(record, { [part.name]: part.read(cursor, depth) }), fields());
  } else if (type.type === "enum") {
    read = (cursor) => pick(type.symbols ?? [], cursor);
  } else if (type.type === "fixed") {
    read = (cursor) => toHex(cursor.take(type.size ?? 0));
  } else if (type.type === "array" || type.type === "map") {
    const item = inner(type.items ?? type.values);
    read = (cursor, depth) => {
      const [list, map] = [/** @type {unknown[]} */ ([]), fields()];
      blocks(cursor, () => {
        cursor.step(depth);
        if (type.type === "array") list.push(item(cursor, depth));
        else map[utf8(sized(cursor))] = item(cursor, depth);
      });
      return type.type === "array" ? list : map;
    };
  } else {
    read = inner(type.type);
  }
  const [raw, digits] = [read, MOMENTS.get(type.logicalType ?? "")];
  if (type.logicalType === "decimal") read = (cursor, depth) => decimal(String(raw(cursor, depth)), type.scale ?? 0);
  if (digits && type.type === "long") read = (cursor) => moment(long(cursor), digits);
  if (type.logicalType === "date" && type.type === "int") {
    read = (cursor) => {
      const days = long(cursor);
      return new Date(Number(days) * 864e5).toJSON()?.slice(0, -14) ?? days;
    };
  }
  return counted;
}

/**
 * @param {string} schema JSON.
 * @returns {(data: Uint8Array) => unknown}
 */
export function avroDecoder(schema) {
  const read = compile(JSON.parse(schema), "", new Map(PRIMITIVES));
  /** @param {Uint8Array} data */
  function whole(data) {
    const cursor = new Cursor(data);
    const value = read(cursor, 0);
    if (!cursor.isAtEnd) throw new Error(`${data.length - cursor.at} bytes are left over: is it the schema that the producer used?`);
    return value;
  }
  return (data) => {
    // A registry's serializer writes 0 and an id of four bytes; the single-object encoding c3 01 and a fingerprint of eight.
    const header = data[0] === 0 && data.length >= 5 ? 5 : data[0] === 0xc3 && data[1] === 1 ? 10 : 0;
    try {
      return whole(data.subarray(header));
    } catch {
      return whole(data);
    }
  };
}
