// Reads the bytes of a message. Whatever they hold, reading ends soon: in a value or in an error.

/** Values in one message: an array of empty values costs no bytes. */
const STEPS_MAX = 500_000;
const DEPTH_MAX = 100;

export class Cursor {
  /**
   * @param {Uint8Array} data
   * @param {{ steps: number }} [used] Shared with the cursor of the enclosing message.
   */
  constructor(data, used = { steps: 0 }) {
    this.data = data;
    this.at = 0;
    this.used = used;
  }

  get isAtEnd() {
    return this.at === this.data.length;
  }

  /**
   * Counts one value.
   * @param {number} depth
   */
  step(depth) {
    if (++this.used.steps > STEPS_MAX || depth > DEPTH_MAX) throw new Error("too many values, or nested too deeply");
  }

  /** @param {number | bigint} length */
  take(length) {
    if (length < 0 || length > this.data.length - this.at) throw new Error(`the bytes end before the value at ${this.at} does`);
    return this.data.subarray(this.at, (this.at += Number(length)));
  }

  /** @param {number} length */
  view(length) {
    const piece = this.take(length);
    return new DataView(piece.buffer, piece.byteOffset, length);
  }

  varint() {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = this.take(1)[0] ?? 0;
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asUintN(64, value);
    }
    throw new Error(`the number before ${this.at} is too long`);
  }
}

/** @param {bigint} value */
export const unzigzag = (value) => (value >> 1n) ^ -(value & 1n);

/** @param {Uint8Array} data */
export const utf8 = (data) => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);

/**
 * An object whose fields may have any name, also `__proto__`.
 * @returns {Record<string, unknown>}
 */
export const fields = () => Object.create(null);
