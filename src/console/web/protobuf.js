// Protobuf messages. protobuf.js parses the definitions; its decoders are compiled at run time, which the pages' policy forbids, so the bytes are read here.

import { Cursor, fields, unzigzag, utf8 } from "./binary.js";
import { toHex } from "./format.js";

/** @typedef {{ name: string, type: string, repeated?: boolean, keyType?: string }} Field */
/**
 * A package, message or enum of protobuf.js, as far as it is used here.
 * @typedef {{ name: string, fieldsById?: Record<number, Field>, valuesById?: Record<number, string>, nestedArray?: Scope[], lookup(path: string): Scope | null }} Scope
 */

const [VARINT, FIXED64, SIZED, FIXED32] = [0, 1, 2, 5];
const signed = (/** @type {Cursor} */ cursor) => BigInt.asIntN(64, cursor.varint());
const sized = (/** @type {Cursor} */ cursor) => cursor.take(cursor.varint());

/** @type {Map<string, [wire: number, read: (cursor: Cursor) => unknown]>} */
const SCALARS = new Map(/** @type {[string, [number, (cursor: Cursor) => unknown]][]} */ ([
  ["int32", [VARINT, signed]],
  ["int64", [VARINT, signed]],
  ["uint32", [VARINT, (cursor) => cursor.varint()]],
  ["uint64", [VARINT, (cursor) => cursor.varint()]],
  ["sint32", [VARINT, (cursor) => unzigzag(cursor.varint())]],
  ["sint64", [VARINT, (cursor) => unzigzag(cursor.varint())]],
  ["bool", [VARINT, (cursor) => cursor.varint() !== 0n]],
  ["fixed64", [FIXED64, (cursor) => cursor.view(8).getBigUint64(0, true)]],
  ["sfixed64", [FIXED64, (cursor) => cursor.view(8).getBigInt64(0, true)]],
  ["double", [FIXED64, (cursor) => cursor.view(8).getFloat64(0, true)]],
  ["fixed32", [FIXED32, (cursor) => cursor.view(4).getUint32(0, true)]],
  ["sfixed32", [FIXED32, (cursor) => cursor.view(4).getInt32(0, true)]],
  ["float", [FIXED32, (cursor) => Number(cursor.view(4).getFloat32(0, true).toPrecision(7))]],
  ["string", [SIZED, (cursor) => utf8(sized(cursor))]],
  ["bytes", [SIZED, (cursor) => toHex(sized(cursor))]],
]));

/**
 * A field that the definitions lack. Bytes are shown as text, as a message or in hex, whichever they are first.
 * @param {Cursor} cursor
 * @param {number} wire
 * @param {number} depth
 * @returns {unknown}
 */
function unknown(cursor, wire, depth) {
  if (wire === VARINT) return cursor.varint();
  if (wire === FIXED64 || wire === FIXED32) return toHex(cursor.take(wire === FIXED64 ? 8 : 4));
  if (wire !== SIZED) throw new Error(`the field before byte ${cursor.at} has the wire type ${wire}`);
  const data = sized(cursor);
  try {
    return data.every((byte) => byte >= 32) ? utf8(data) : message(new Cursor(data, cursor.used), null, depth + 1);
  } catch {
    return toHex(data);
  }
}

/**
 * How a value of a field is read; nothing if its type is not defined, as one of another file.
 * @param {Field} field
 * @param {Scope} scope
 * @param {number} depth
 * @returns {[wire: number, read: (cursor: Cursor) => unknown] | undefined}
 */
function reader(field, scope, depth) {
  const nested = (/** @type {Scope} */ type) => (/** @type {Cursor} */ cursor) => message(new Cursor(sized(cursor), cursor.used), type, depth + 1);
  if (field.keyType) {
    const fieldsById = { 1: { name: "key", type: field.keyType }, 2: { name: "value", type: field.type } };
    return [SIZED, nested({ name: "entry", fieldsById, lookup: (path) => scope.lookup(path) })];
  }
  const type = SCALARS.has(field.type) ? null : scope.lookup(field.type);
  if (type?.fieldsById) return [SIZED, nested(type)];
  if (!type?.valuesById) return SCALARS.get(field.type);
  return [VARINT, (cursor) => {
    const number = Number(signed(cursor));
    return type.valuesById?.[number] ?? number;
  }];
}

/**
 * @param {Cursor} cursor
 * @param {Scope | null} type
 * @param {number} depth
 * @returns {Record<string, unknown>}
 */
function message(cursor, type, depth) {
  const found = fields();
  while (!cursor.isAtEnd) {
    cursor.step(depth);
    const tag = cursor.varint();
    const [id, wire] = [Number(tag >> 3n), Number(tag & 7n)];
    if (id === 0) throw new Error(`the field before byte ${cursor.at} has the number 0`);
    const field = type?.fieldsById?.[id];
    const name = field?.name ?? String(id);
    const [expected, read] = (field && type && reader(field, type, depth)) ?? [wire, (/** @type {Cursor} */ rest) => unknown(rest, wire, depth)];
    const add = (/** @type {unknown} */ value) => {
      if (!Array.isArray(found[name])) found[name] = name in found ? [found[name]] : [];
      /** @type {unknown[]} */ (found[name]).push(value);
    };
    if (field?.repeated && wire === SIZED && expected !== SIZED) {
      for (const packed = new Cursor(sized(cursor), cursor.used); !packed.isAtEnd; packed.step(depth)) add(read(packed));
    } else if (wire !== expected) {
      throw new Error(`${name} is no ${field?.type}: is it the message that the producer used?`);
    } else if (field?.keyType) {
      const { key = "", value = null } = /** @type {Record<string, unknown>} */ (read(cursor));
      /** @type {Record<string, unknown>} */ (found[name] ??= fields())[String(key)] = value;
    } else if (field ? field.repeated : name in found) {
      add(read(cursor));
    } else {
      found[name] = read(cursor);
    }
  }
  return found;
}

/**
 * The messages that a file defines at its top, in their order.
 * @param {Scope} scope
 * @returns {Scope[]}
 */
const messagesOf = (scope) => (scope.nestedArray ?? []).flatMap((inner) => (inner.fieldsById ? [inner] : messagesOf(inner)));

/**
 * @param {string} definitions Without any, fields are shown by their numbers.
 * @param {string} name The message; empty for the one that a registry's header names, or the first.
 * @returns {Promise<(data: Uint8Array) => unknown>}
 */
export async function protobufDecoder(definitions, name) {
  /** @type {Scope | null} */
  let root = null;
  if (definitions) {
    await import(String(new URL("vendor/protobuf.min.js", import.meta.url)));
    root = Reflect.get(globalThis, "protobuf").parse(definitions, { keepCase: true }).root;
  }
  const named = name ? root?.lookup(name) : null;
  if (root && !(name ? named?.fieldsById : messagesOf(root)[0])) throw new Error(`the definitions have no message ${name}`);
  return (data) => {
    const cursor = new Cursor(data);
    let indexes = [0];
    // A registry's serializer writes 0, an id of four bytes, and the path to the message. No field has the number 0.
    if (data[0] === 0) {
      cursor.take(5);
      const path = Array.from({ length: Math.min(20, Number(unzigzag(cursor.varint()))) }, () => Number(unzigzag(cursor.varint())));
      if (path.length > 0) indexes = path;
    }
    return message(cursor, named ?? indexes.reduce((scope, index) => (scope && messagesOf(scope)[index]) ?? null, root), 0);
  };
}
