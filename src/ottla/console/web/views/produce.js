// The dialog that writes one message: a new one, or a copy of one that was found.

import { CommandError, run } from "../api.js";
import { bytesOf } from "../decode.js";
import { asText } from "../detect.js";
import { dialog } from "../dialog.js";
import { fill, h } from "../dom.js";
import { choice, field, valuesOf } from "../form.js";
import { fromHex, reason, toBase64, toHex, visible } from "../format.js";

/** @import { Flags } from "../api.js" */
/** @import { Values } from "../form.js" */
/** @import { Message } from "../reports" */

/** @type {[string, string][]} */
const ENCODINGS = [["text", "Text"], ["hex", "Hex"], ["schema", "By schema"], ["null", "Null"]];
/** The key and the value, each with the field that holds its format. */
const SIDES = /** @type {const} */ ([["key", "key_encoding"], ["value", "encoding"]]);

/**
 * A key or a value as its two fields hold it.
 * @param {Uint8Array | null} data
 */
function editable(data) {
  if (data === null) return { text: "", encoding: "null" };
  const text = asText(data);
  return text === null ? { text: toHex(data), encoding: "hex" } : { text, encoding: "text" };
}

/**
 * The fields for the key or the value of a found message. Only Avro and JSON are offered as JSON, because a Protobuf schema may have several messages.
 * @param {Message} message
 * @param {"key" | "value"} name
 */
function prefilled(message, name) {
  const [schema, text] = [message[`${name}_schema`], message[`${name}_text`]];
  if (text && typeof schema?.id === "number" && schema.format !== "PROTOBUF" && !message[`${name}_error`]) return { text, encoding: "schema", schema: String(schema.id) };
  return { ...editable(bytesOf(message[name], message[`${name}_base64`])), schema: "" };
}

/**
 * @param {"key" | "value"} name
 * @param {string} value
 */
const schemaFields = (name, value) => h("div", { class: "split" },
  field(`Schema of the JSON ${name}: a subject, SUBJECT:VERSION or an ID`, `${name}_schema`, { value, placeholder: `TOPIC-${name}` }),
  field("Protobuf message", `${name}_message`, { placeholder: "the first one" }));

/**
 * A key or a value as `ottla produce --json` takes it.
 * @param {"key" | "value"} name
 * @param {string} text
 * @param {string} encoding
 */
function encoded(name, text, encoding) {
  if (encoding === "null" || (name === "key" && !text)) return { [name]: null };
  if (encoding === "text") return { [name]: text };
  // As bytes, the JSON reaches the node with its long numbers intact.
  if (encoding === "schema") return { [`${name}_base64`]: toBase64(new TextEncoder().encode(text)) };
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 > 0 || /[^0-9a-f]/i.test(digits)) throw new Error(`A ${name} in hex consists of pairs of the digits 0-9 and a-f.`);
  return { [name]: null, [`${name}_base64`]: toBase64(fromHex(digits)) };
}

/** @param {Message["headers"][number]} header */
function headerLine({ key, value, value_base64: base64 }) {
  const { text, encoding } = editable(bytesOf(value, base64));
  return visible(encoding === "null" ? key : `${key}=${text}`).replaceAll("\n", "\u240a");
}

/**
 * A line that was not edited stands for its original header, which may be binary.
 * @param {string} text
 * @param {Message["headers"]} originals
 */
function headersOf(text, originals) {
  const unused = originals.map((header) => ({ header, line: headerLine(header) }));
  return text.split("\n").filter(Boolean).map((line) => {
    const at = unused.findIndex((original) => original.line === line);
    if (at >= 0) return unused.splice(at, 1)[0]?.header;
    const [key, ...rest] = line.split("=");
    if (rest.length === 0 && line.includes(":")) throw new Error(`Write the header "${line}" as NAME=VALUE.`);
    return { key, value: rest.length > 0 ? rest.join("=") : null };
  });
}

/**
 * A field changes line ends, so a key or a value that was not edited is sent as its original bytes. An edited one keeps its CRLFs.
 * @param {Values} now
 * @param {Values} initial
 * @param {Message} [original]
 */
function contentOf(now, initial, original) {
  /** @type {Flags} */
  const flags = { partition: now("partition") };
  const part = (/** @type {"key" | "value"} */ name, /** @type {string} */ encoding) => {
    const isEdited = [name, encoding, `${name}_schema`].some((one) => now(one) !== initial(one));
    if (original && !isEdited) return { [name]: original[name], [`${name}_base64`]: original[`${name}_base64`] };
    if (now(encoding) === "schema") {
      const schema = now(`${name}_schema`).trim() || `${now("topic")}-${name}`;
      flags[/^\d+$/.test(schema) ? `${name}-schema-id` : `${name}-schema`] = schema;
      flags[`${name}-message`] = now(`${name}_message`);
    }
    const stored = original?.[name] ?? "";
    const hasOnlyCrLf = now(encoding) === "text" && stored.includes("\r\n") && !/(?<!\r)\n/.test(stored);
    return encoded(name, hasOnlyCrLf ? now(name).replace(/\r?\n/g, "\r\n") : now(name), now(encoding));
  };
  return { flags, record: { ...part("key", "key_encoding"), ...part("value", "encoding"), headers: headersOf(now("headers"), original?.headers ?? []) } };
}

/**
 * Whether the keys and the values of a topic have a subject that the user may see.
 * @param {string} topic
 */
async function typedSides(topic) {
  try {
    const { subjects } = await run("schema list", [`${topic}-`]);
    const has = (/** @type {string} */ side) => subjects.some(({ subject }) => subject === `${topic}-${side}`);
    return { key: has("key"), value: has("value"), failure: "" };
  } catch (error) {
    const hasNoRegistry = error instanceof CommandError && error.facts.lacks_registry;
    return { key: false, value: false, failure: hasNoRegistry ? "" : `Could not check whether this topic has a schema: ${reason(error)}` };
  }
}

/**
 * @param {string} topic
 * @param {Message} [original]
 */
export function produce(topic, original) {
  const blank = { text: "", encoding: "text", schema: "" };
  const key = original && (original.key !== null || original.key_base64) ? prefilled(original, "key") : blank;
  const value = original ? prefilled(original, "value") : blank;
  const outcome = h("div", { class: "good", role: "status" });
  const untyped = h("p", { class: "warn" });
  const partition = field("Partition", "partition", { type: "number", min: 0, placeholder: "Auto", value: original?.partition ?? "" });
  const [keySchema, valueSchema] = [schemaFields("key", key.schema), schemaFields("value", value.schema)];
  const children = [
    h("div", { class: "split" }, field("Key (optional)", "key", { value: key.text }), choice("Key format", "key_encoding", ENCODINGS.slice(0, 3), key.encoding)),
    keySchema,
    field("Value", "value", { rows: 7, value: value.text }),
    choice("Value format", "encoding", ENCODINGS, value.encoding),
    valueSchema,
    field("Headers, one NAME=VALUE per line", "headers", { rows: 3, value: original?.headers.map(headerLine).join("\n") ?? "" }),
    h("div", { class: "split" }, field("Topic", "topic", { value: topic, required: true }), partition),
    untyped,
    outcome,
  ];
  const about = { title: original ? "Send the message again" : "Produce a message", action: "Send", again: "Repeat", forget: () => fill(outcome) };
  const fields = dialog(about, children, async (_, { change, wait }) => {
    await wait(lookup);
    const now = valuesOf(fields);
    const { flags, record } = contentOf(now, initial, original);
    const { partitions: [written] } = await change("produce", [now("topic")], flags, JSON.stringify(record));
    fill(outcome, `Written to partition ${written?.partition} at offset ${written?.first_offset}.`);
    return "stay";
  });
  const initial = valuesOf(fields);
  let typed = { key: false, value: false, failure: "" };
  /** The formats that the user has not chosen follow the topic. A copy keeps those of its original. */
  const automatic = new Set(original ? [] : ["key_encoding", "encoding"]);

  function adjust() {
    const now = valuesOf(fields);
    keySchema.hidden = now("key_encoding") !== "schema";
    valueSchema.hidden = now("encoding") !== "schema";
    const plain = SIDES.filter(([side, format]) => typed[side] && now(format) === "text").map(([side]) => `${side}s`);
    untyped.hidden = plain.length === 0 && !typed.failure;
    fill(untyped, typed.failure || `This topic has a schema for its ${plain.join(" and ")}. Consumers that expect it cannot read plain text: choose "By schema".`);
  }

  async function followTopic() {
    const name = valuesOf(fields)("topic");
    typed = await typedSides(name);
    for (const [side, format] of SIDES) {
      const select = /** @type {HTMLSelectElement} */ (fields.elements.namedItem(format));
      if (automatic.has(format)) select.value = typed[side] ? "schema" : "text";
      fields.querySelector(`[name=${side}_schema]`)?.setAttribute("placeholder", `${name}-${side}`);
    }
    adjust();
  }
  adjust();
  let lookup = followTopic();
  let hasChosenPartition = false;
  fields.addEventListener("change", ({ target }) => {
    const { name } = /** @type {HTMLInputElement} */ (target);
    automatic.delete(name);
    if (name === "topic") lookup = lookup.then(followTopic);
  });
  fields.addEventListener("input", ({ target }) => {
    const { name } = /** @type {HTMLInputElement} */ (target);
    const [number, encoding] = [partition.querySelector("input"), fields.querySelector("select[name=encoding]")];
    // The original partition is right only for the original key and topic.
    const isSame = ["key", "key_encoding", "topic"].every((one) => valuesOf(fields)(one) === initial(one));
    hasChosenPartition ||= name === "partition";
    if (number && !hasChosenPartition) number.value = isSame ? initial("partition") : "";
    if (name === "value" && encoding instanceof HTMLSelectElement && encoding.value === "null") encoding.value = typed.value ? "schema" : "text";
    adjust();
  });
}
