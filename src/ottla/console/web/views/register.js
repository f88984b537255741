// The dialogs that register and delete the schemas of the built-in registry.

import { run, user } from "../api.js";
import { formatName } from "../decode.js";
import { dialog } from "../dialog.js";
import { h, href } from "../dom.js";
import { choice, field } from "../form.js";
import { reason } from "../format.js";

/** @import { Reports } from "../reports" */

/** An outside registry would see the operator's login instead of the user's. */
export const mayChangeSchemas = () => user.may_change && !user.has_outside_registry;

/** @param {Reports["schema show"]} [base] The version to start from. */
export function registerSchema(base) {
  const references = base?.references.map(({ name, subject, version }) => `${name}=${subject}:${version}`) ?? [];
  const fields = [
    h("div", { class: "split" },
      field("Subject", "subject", { value: base?.subject ?? "", required: true, placeholder: "TOPIC-value or TOPIC-key" }),
      choice("Format", "format", ["AVRO", "PROTOBUF", "JSON"].map((format) => [format, formatName(format)]), base?.format)),
    field("Schema", "schema", { rows: 14, value: base?.schema ?? "", required: true }),
    field("References, one NAME=SUBJECT:VERSION per line (optional)", "references", { rows: 2, value: references.join("\n") }),
  ];
  dialog({ title: base ? "Register a new version" : "Register a schema", action: "Register" }, fields, async (value, { change, wait }) => {
    const subject = value("subject") === base?.subject ? base.subject : value("subject").trim();
    const flags = { format: value("format").toLowerCase(), reference: value("references").split("\n").map((line) => line.trim()) };
    const before = await wait(run("schema show", [subject]).catch(() => null));
    const { version } = await change("schema register", [subject], flags, value("schema")).catch((error) => {
      // The command calls its input "-".
      throw new Error(reason(error).replace(/^(cannot register )?-(?=[: ])/, "$1the schema"));
    });
    if (before?.versions.includes(version)) throw new Error(`Nothing was added, because version ${version} already has this schema.`);
    location.hash = href("schemas", subject, version);
  });
}

/** @param {Reports["schema show"]} shown */
export function deleteSchema({ subject, version, versions }) {
  const fields = [
    choice("Versions", "version", [[String(version), `Only version ${version}`], ["", "All versions"]]),
    choice("Existing messages", "permanent", [["", "Stay readable (soft deletion)"], ["yes", "May become unreadable (permanent deletion)"]]),
  ];
  dialog({ title: `Delete from ${subject}?`, action: "Delete", danger: true }, fields, async (value, { destroy }) => {
    await destroy("schema delete", [subject], { version: value("version"), permanent: Boolean(value("permanent")) });
    location.hash = value("version") && versions.length > 1 ? href("schemas", subject) : href("schemas");
  });
}
