// The dialog that writes one message.

import { run } from "../api.js";
import { fill, h } from "../dom.js";
import { choice, dialog, field } from "../form.js";
import { toBase64 } from "../format.js";

/**
 * The value as `ottla produce --json` takes it.
 * @param {string} text
 * @param {string} encoding
 */
function valueOf(text, encoding) {
  if (encoding === "null") return { value: null };
  if (encoding === "text") return { value: text };
  const digits = text.replace(/\s/g, "");
  if (!/^([0-9a-f]{2})*$/i.test(digits)) throw new Error("A value in hex is pairs of the digits 0-9 and a-f.");
  return { value_base64: toBase64(Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16))) };
}

/** @param {string} topic */
export function produce(topic) {
  const outcome = h("p", { class: "good", role: "status" });
  const fields = [
    field("Key (empty: none)", "key"),
    field("Value", "value", { rows: 6 }),
    choice("The value is", "encoding", [["text", "text"], ["hex", "bytes in hex"], ["null", "null (a tombstone)"]]),
    field("Headers, one NAME=VALUE a line", "headers", { rows: 2 }),
    field("Partition", "partition", { type: "number", min: 0, placeholder: "by the key" }),
    outcome,
  ];
  dialog({ title: `Produce to ${topic}`, action: "Send" }, fields, async (value) => {
    fill(outcome);
    const headers = value("headers").split("\n").filter(Boolean).map((line) => {
      const [key, ...rest] = line.split("=");
      if (rest.length === 0 && line.includes(": ")) throw new Error(`Write the header "${line}" as NAME=VALUE.`);
      return { key, value: rest.length > 0 ? rest.join("=") : null };
    });
    // The line that `ottla consume --json` would print; where it came from is ignored.
    const place = { topic, partition: 0, offset: 0, leader_epoch: 0, timestamp: -1, timestamp_type: "CreateTime" };
    const record = { ...place, key: value("key") || null, ...valueOf(value("value"), value("encoding")), headers };
    const [written] = (await run("produce", [topic], { partition: value("partition") }, JSON.stringify(record))).partitions;
    fill(outcome, `Written to partition ${written?.partition} at offset ${written?.first_offset}.`);
    return "stay";
  });
}
