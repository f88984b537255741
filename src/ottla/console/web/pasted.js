// Schemas for messages that no registry explains. They are kept in this browser, and each search sends them to the node.

import { storedAs } from "./node.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { choice, field, valuesOf } from "./form.js";

const NAMES = /** @type {const} */ (["text", "message", "id"]);

const storageKey = (/** @type {string} */ topic, /** @type {string} */ side) =>
  storedAs(`${side === "key" ? "key schema" : "schema"} ${topic}`);

/** @type {(topic: string, side: string) => { text: string, message: string, id?: string } | null} */
const schemaOf = (topic, side) => JSON.parse(localStorage.getItem(storageKey(topic, side)) ?? "null");

/**
 * The input of `find`.
 * @param {string} topic
 * @param {string} format
 */
export const pasted = (topic, format) => JSON.stringify({ key: schemaOf(topic, "key"), value: schemaOf(topic, "value"), is_protobuf: format === "protobuf" });

/** @param {File} file */
async function textOf(file) {
  const data = new Uint8Array(await file.arrayBuffer());
  return new TextDecoder(data[0] === 0xff || data[1] === 0 ? "utf-16le" : data[0] === 0xfe || data[0] === 0 ? "utf-16be" : "utf-8").decode(data);
}

/**
 * Asks for the schema of a topic's keys or values.
 * @param {string} topic
 * @param {() => void} changed
 */
export function chooseSchema(topic, changed) {
  const side = choice("Schema of", "side", [["value", "Values"], ["key", "Keys"]]);
  const file = h("input", { type: "file", "aria-label": "Read the schema from a file" });
  const children = [
    side,
    field("An Avro schema (.avsc) or Protobuf definitions (.proto); empty for none", "text", { rows: 10 }),
    file,
    h("div", { class: "split" }, field("Protobuf message", "message", { placeholder: "the first one" }), field("Schema ID", "id", { placeholder: "unknown" })),
    h("p", { class: "dim" }, "The schema is saved in this browser, and used for messages whose schema the registry does not have. With an ID, messages that carry another ID are left undecoded."),
  ];
  const fields = dialog({ title: `Schema of ${topic}`, action: "Use" }, children, async (value, { look }) => {
    const schema = { text: value("text").trimEnd(), message: value("message").trim(), id: value("id").trim() };
    if (schema.text) {
      // This search reads nothing, but fails if the schema is not valid.
      await look("find", [topic], { decode: true, offset: "end" }, JSON.stringify({ value: schema }));
      localStorage.setItem(storageKey(topic, value("side")), JSON.stringify(schema));
    } else {
      localStorage.removeItem(storageKey(topic, value("side")));
    }
    changed();
  });
  const set = (/** @type {string} */ name, /** @type {string} */ text) => (/** @type {HTMLInputElement} */ (fields.elements.namedItem(name)).value = text);
  const load = () => NAMES.forEach((name) => set(name, schemaOf(topic, valuesOf(fields)("side"))?.[name] ?? ""));
  side.addEventListener("change", load);
  file.addEventListener("change", async () => file.files?.[0] && set("text", await textOf(file.files[0])));
  load();
}
