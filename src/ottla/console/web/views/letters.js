// The dead letters of a share group: where they are, and the dialog that sends them back.

import { commandLine, run, user } from "../api.js";
import { button, fill, h, link, panel, row } from "../dom.js";
import { dialog, field } from "../form.js";
import { count } from "../format.js";

/** @import { Place } from "../dom.js" */

const TOPIC_KEY = "errors.deadletterqueue.topic.name";

/**
 * The dialog sends no more jobs than its preview has shown.
 * @param {string} name
 */
function sendBack(name) {
  /** @type {number | null} */
  let planned = null;
  const result = h("div", { class: "stack", role: "status" });
  const children = [
    field("To topic", "to", { placeholder: "the topic that each job came from" }),
    field("At most", "limit", { type: "number", min: 1, placeholder: "all" }),
    result,
    !user.may_change && h("p", { class: "dim" }, "This console is read-only, so it can only show a preview."),
  ];
  const { fields, send } = dialog({ title: `Send back the dead letters of ${name}`, action: "Preview" }, children, async (value) => {
    const [execute, limit] = [planned !== null, planned || value("limit")];
    forget();
    const { records, topics, lost, has_more: hasMore, warnings } = await run("group redrive", [name], { to: value("to"), "max-messages": limit, execute });
    const lines = Object.entries(topics).map(([topic, number]) => `${execute ? "Sent" : "Ready to send"} to ${topic}: ${count(number)}.`);
    if (lost) lines.push(`Letters whose records are gone: ${count(lost)}.`);
    if (hasMore) lines.push("More letters are left. Repeat this to send them, or run the command in a terminal.");
    fill(result, h("p", {}, lines.join(" ") || "There are no new dead letters."), warnings.map((text) => h("p", { class: "warn" }, text)));
    if (!execute && user.may_change && (records || lost)) {
      planned = records;
      fill(send, "Send");
    }
    return "stay";
  });

  function forget() {
    planned = null;
    fill(result);
    fill(send, "Preview");
  }
  fields.addEventListener("input", forget);
}

/**
 * @param {Place} place
 * @param {string} name
 */
export function deadLetters(place, name) {
  const content = row();
  return panel(place, { title: "Dead letters", command: commandLine("group redrive", [name]), pause: 5000 }, async () => {
    const topic = (await run("group config list", [name])).settings.find(({ key }) => key === TOPIC_KEY)?.value;
    if (topic) fill(content, h("p", {}, "Dead jobs are kept in ", link(topic, "topics", topic), "."), button("Send back", () => sendBack(name)));
    else fill(content, h("p", {}, "Dead jobs are only counted. To keep them, name a dead-letter topic in the ", link("settings", "groups", name, "settings"), "."));
  }, content);
}
