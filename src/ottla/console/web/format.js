// Numbers, times and untrusted text as people read them.

/** @typedef {number | null | undefined} Maybe */

const UNKNOWN = "\u2013";
const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });

/** @param {Maybe} value */
export function count(value) {
  if (value === null || value === undefined) return UNKNOWN;
  return Math.abs(value) < 10 && !Number.isInteger(value) ? value.toFixed(1) : whole.format(value);
}

/** @param {Maybe} value */
export function bytes(value) {
  if (value === null || value === undefined) return UNKNOWN;
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return power === 0 ? `${Math.round(value)} B` : `${(value / 1024 ** power).toFixed(1)} ${"KMGTP"[power - 1]}iB`;
}

/** @param {Maybe} ms */
export function duration(ms) {
  if (ms === null || ms === undefined) return UNKNOWN;
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}

/**
 * In the browser's time zone.
 * @param {Maybe} ms
 */
export function time(ms) {
  const date = new Date(ms ?? NaN);
  return Number.isNaN(date.getTime()) || Number(ms) < 0 ? UNKNOWN : date.toLocaleString("sv-SE");
}

/**
 * Shows control characters, and those that turn the direction of text, instead of obeying them.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(/[^\P{Cc}\n\t]|\p{Bidi_Control}/gu, (character) => {
    const code = character.charCodeAt(0);
    return code < 32 ? String.fromCharCode(0x2400 + code) : `\\u${code.toString(16).padStart(4, "0")}`;
  });
}

/**
 * @param {string} text
 * @param {number} [length]
 */
export const clip = (text, length = 300) => (text.length > length ? `${text.slice(0, length)}\u2026` : text);

/** @param {string} text */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {Uint8Array} data */
export const toBase64 = (data) => btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(""));

/** @param {string} text */
export const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

/** @param {Uint8Array} data */
export const toHex = (data) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {string} digits Pairs of hexadecimal digits, without spaces. */
export const fromHex = (digits) => Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));

/** @param {unknown} error */
export const reason = (error) => clip(error instanceof Error ? error.message : String(error), 2000);
