// The dead letters of a share group: where they are, and the dialog that sends them back.

import { commandLine, run, user } from "../api.js";
import { dialog } from "../dialog.js";
import { button, fill, h, link, panel, row } from "../dom.js";
import { field } from "../form.js";
import { count } from "../format.js";

/** @import { Place } from "../dom.js" */
/** @import { Reports } from "../reports" */

const TOPIC_KEY = "errors.deadletterqueue.topic.name";

/**
 * The dialog sends no more jobs than its preview has shown.
 * @param {string} name
 */
function sendBack(name) {
  const result = h("div", { class: "stack", role: "status" });
  const children = [
    field("To topic", "to", { placeholder: "the topic that each job came from" }),
    field("At most", "limit", { type: "number", min: 1, placeholder: "all" }),
    result,
    !user.may_change && h("p", { class: "dim" }, "This console is read-only, so it can only show a preview."),
  ];

  /** @type {(report: Reports["group redrive"] & { remarks: string[] }, verb: string) => void} */
  function show({ topics, lost, has_more: hasMore, warnings, remarks }, verb) {
    const lines = Object.entries(topics).map(([topic, number]) => `${verb} to ${topic}: ${count(number)}.`);
    if (lost) lines.push(`Letters whose records are gone: ${count(lost)}.`);
    if (hasMore) lines.push("More letters are left. Repeat this to send them, or run the command in a terminal.");
    const further = warnings.filter((text) => !remarks.some((line) => line.includes(text)));
    fill(result, h("p", {}, lines.join(" ") || "There are no new dead letters."), further.map((text) => h("p", { class: "warn" }, text)));
  }

  const about = { title: `Send back the dead letters of ${name}`, action: "Preview", again: "Preview again", forget: () => fill(result) };
  dialog(about, children, async (value, { look, confirm, change }) => {
    const planned = await look("group redrive", [name], { to: value("to"), "max-messages": value("limit") });
    show(planned, "Ready to send");
    if (!user.may_change || !(planned.records || planned.lost)) return "stay";
    await confirm("Send");
    show(await change("group redrive", [name], { to: value("to"), "max-messages": planned.records || value("limit"), execute: true }), "Sent");
    return "stay";
  });
}

/**
 * @param {Place} place
 * @param {string} name
 */
export function deadLetters(place, name) {
  const content = row();
  return panel(place, { title: "Dead letters", command: commandLine("group redrive", [name]), pause: 5000 }, async () => {
    const topic = (await run("group config list", [name])).settings.find(({ key }) => key === TOPIC_KEY)?.value;
    if (topic) fill(content, h("p", {}, "Dead jobs are kept in ", link(topic, "topics", topic), ". They still count as dead after you have sent them back."), button("Send back", () => sendBack(name)));
    else fill(content, h("p", {}, "Dead jobs are only counted. To keep them, name a dead-letter topic in the ", link("settings", "groups", name, "settings"), "."));
  }, content);
}
