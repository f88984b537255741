// The units of settings, which follow from their names as they do in the broker.

/** @typedef {[size: number, suffix: string, name: string][]} Steps Largest first. The broker accepts the suffixes. */

/** @type {Steps} */
const TIMES = [[864e5, "d", "day"], [36e5, "h", "hour"], [6e4, "min", "minute"], [1000, "s", "second"], [1, "ms", "millisecond"]];
/** @type {Steps} */
const SIZES = [[2 ** 40, "TiB", "TiB"], [2 ** 30, "GiB", "GiB"], [2 ** 20, "MiB", "MiB"], [1024, "KiB", "KiB"], [1, "B", "B"]];
const BASES = new Map([["ms", 1], ["seconds", 1000], ["minutes", 6e4], ["hours", 36e5]]);
const LARGEST = ["2147483647", "9223372036854775807", "1.7976931348623157E308"];

/** @param {string} key */
function unitOf(key) {
  const words = key.split(".");
  const base = BASES.get(words.at(-1) ?? "");
  if (base) return { steps: TIMES, base };
  return words.includes("bytes") || key.endsWith("buffer.size") ? { steps: SIZES, base: 1 } : null;
}

/**
 * Such as "7 days". It is the value itself if the setting has no unit.
 * @param {string} key
 * @param {string} value
 */
export function readable(key, value) {
  if (LARGEST.includes(value) || (value === "-1" && /^(log\.)?retention\./.test(key))) return "Unlimited";
  const unit = unitOf(key.replace(/throttled\.rate$/, "bytes"));
  if (!unit || !/^[1-9]\d*$/.test(value)) return value;
  const total = Number(value) * unit.base;
  const [size, , name] = unit.steps.find(([step]) => total >= step) ?? [1, "", ""];
  const amount = Number((total / size).toFixed(1));
  return `${amount} ${name}${unit.steps === TIMES && amount !== 1 ? "s" : ""}${/per\.second$|throttled\.rate$/.test(key) ? "/s" : ""}`;
}

/**
 * The same value as one would type it, such as "7d". Nothing is rounded.
 * @param {string} key
 * @param {string} value
 */
export function typed(key, value) {
  const unit = unitOf(key);
  const total = Number(value) * (unit?.base ?? 0);
  const step = total > 0 && Number.isSafeInteger(total) && unit?.steps.find(([size]) => (size > 1 || unit.steps === TIMES) && total % size === 0);
  return step ? `${total / step[0]}${step[1]}` : value;
}

/**
 * What a person has typed, in a form that the broker accepts. It may be written as `readable` writes it. A duration needs a unit.
 * @param {string} key
 * @param {string} text
 */
export function entered(key, text) {
  const [unit, value] = [unitOf(key), text.trim()];
  if (!unit) return text;
  if (/^unlimited$/i.test(value)) return /^(log\.)?retention\./.test(key) ? "-1" : "9223372036854775807";
  const [, number = "", word = ""] = /^(\d+(?:\.\d+)?) *([a-z]*)(?:\/s)?$/i.exec(value) ?? [];
  if (unit.steps === TIMES && Number(number) > 0 && !word && !LARGEST.includes(value)) {
    throw new Error(`Give ${key} a unit, such as ${value} days or ${value} ms.`);
  }
  const [size] = unit.steps.find(([, suffix, name]) => word === suffix || [name, `${name}s`].includes(word.toLowerCase())) ?? [];
  if (!size) return value;
  const total = Math.round(Number(number) * size);
  return Number.isSafeInteger(total) ? `${total}${unit.steps.at(-1)?.[1]}` : value;
}

/** @param {string} key */
export function unitHint(key) {
  const unit = unitOf(key);
  return unit && (unit.steps === TIMES ? "Enter a time with its unit, such as 12h or 7 days." : "Enter a number of bytes, or add a unit, as in 512MiB or 2GiB.");
}
