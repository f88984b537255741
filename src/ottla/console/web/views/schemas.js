// The schema registry: its subjects, their versions, and the differences between versions.

import { commandLine, run } from "../api.js";
import { formatName } from "../decode.js";
import { badge, button, facts, fill, h, href, link, panel, row, stack } from "../dom.js";
import { choice, field, form } from "../form.js";
import { clip } from "../format.js";
import { coloured } from "../json.js";
import { table } from "../table.js";
import { copyButton } from "../transfer.js";
import { deleteSchema, mayChangeSchemas, registerSchema } from "./register.js";

/** @import { Place } from "../dom.js" */
/** @import { Reports, Subject } from "../reports" */

/** Schemas change rarely. */
const PAUSE = 30_000;
/** A longer schema is shown without colours, which take several elements a line. */
const COLOURED_MAX = 100_000;

/** @param {string | number} id */
export const schemaLink = (id) => h("a", { href: `${href("schemas")}?id=${encodeURIComponent(id)}` }, `schema ID ${id}`);

/** @param {{ subject: string, version: number }} one */
const versionLink = ({ subject: name, version }) => link(`${name}, version ${version}`, "schemas", name, version);

/** @param {Reports["schema show"]} shown */
const source = ({ schema, format, references }) => [
  ...references.map((one) => h("p", {}, "References ", h("code", {}, clip(one.name)), ": ", versionLink(one))),
  h("pre", { tabindex: 0 }, format === "PROTOBUF" || schema.length > COLOURED_MAX ? schema : coloured(schema)),
  row(copyButton("Copy schema", () => schema)),
];

/**
 * @param {Place} place
 * @param {string} id
 */
function byId(place, id) {
  const content = stack();
  return stack(h("h1", {}, `Schema ${clip(id)}`), panel(place, { command: commandLine("schema show", [], { id }), pause: PAUSE }, async () => {
    const shown = await run("schema show", [], { id });
    fill(content, row(badge(formatName(shown.format), "dim"), shown.used_by.slice(0, 100).map(versionLink)), source(shown));
  }, content));
}

/** @param {Place} place */
export function schemas(place) {
  const [id, prefix] = [place.query.get("id"), place.query.get("prefix")];
  if (id) return byId(place, id);
  const list = table((/** @type {Subject} */ one) => one.subject, [
    { title: "Subject", value: (one) => one.subject, show: (one) => link(one.subject, "schemas", one.subject) },
    { title: "Format", value: (one) => formatName(one.format) },
    { title: "Latest version", value: (one) => one.version, number: String },
    { title: "ID", value: (one) => one.id },
  ], { empty: "There are no schemas that you may see. Serializers register them, and so does ottla schema register.", filter: "Filter subjects" });
  const narrow = form([field("Subjects that start with", "prefix", { value: prefix ?? "" })], [h("button", {}, "Search")], async (value) => {
    location.hash = `${href("schemas")}?prefix=${encodeURIComponent(value("prefix"))}`;
  });
  narrow.hidden = !prefix;
  const names = prefix ? [prefix] : [];
  const head = row(h("h1", {}, "Schemas"), mayChangeSchemas() && button("Register schema", () => registerSchema(), "primary"));
  return stack(head, panel(place, { command: commandLine("schema list", names), pause: PAUSE }, async () => {
    const { subjects, has_more: hasMore } = await run("schema list", names);
    list.set(subjects);
    narrow.hidden &&= !hasMore;
    return hasMore ? ["Only the first subjects are listed and filtered. Use the search below the list to find the others."] : [];
  }, list.node, narrow));
}

/**
 * @param {string} direction
 * @param {string[]} problems
 */
const verdict = (direction, problems) => (problems.length > 0
  ? h("p", {}, badge(`not ${direction} compatible`, "warn"), ` ${clip(problems.join("; "), 2000)}`)
  : h("p", {}, badge(`${direction} compatible`, "good")));

/** @param {Reports["schema diff"]} difference */
function changes({ lines, backward_problems: backward, forward_problems: forward }) {
  const marked = lines.map((line) => (line[0] === " " ? `${line}\n` : h(line[0] === "+" ? "ins" : "del", {}, `${line}\n`)));
  return [h("pre", { tabindex: 0 }, marked.slice(0, 20_000), marked.length > 20_000 && "\u2026"), row(verdict("backward", backward), verdict("forward", forward))];
}

/**
 * A list of versions that leads to another address.
 * @param {string} label
 * @param {string} name
 * @param {number[]} versions
 * @param {number} chosen
 * @param {(version: string) => string} address
 */
function picker(label, name, versions, chosen, address) {
  const node = choice(label, name, versions.toReversed().map((one) => [String(one), `Version ${one}`]), String(chosen));
  node.addEventListener("change", ({ target }) => (location.hash = address(/** @type {HTMLSelectElement} */ (target).value)));
  return node;
}

/**
 * @param {Place} place
 * @param {string} name
 */
export function subject(place, name) {
  const [figures, text, compared, flags] = [facts(), stack(), stack(), { version: place.path[2] }];
  /** @type {Reports["schema show"]} */
  let current;
  const actions = row(button("New version", () => registerSchema(current), "primary"), button("Delete", () => deleteSchema(current), "danger"));
  actions.hidden = true;
  return stack(row(h("h1", {}, clip(name)), actions), panel(place, { command: commandLine("schema show", [name], flags), pause: PAUSE }, async () => {
    const [shown, config] = await Promise.all([run("schema show", [name], flags), run("schema config", [name]).catch(() => null)]);
    const { version, versions } = shown;
    current = shown;
    actions.hidden = !mayChangeSchemas();
    figures.set({ Format: formatName(shown.format), Version: version, ID: shown.id, Compatibility: config?.compatibility ?? "\u2013", Mode: config?.mode ?? "\u2013" });
    fill(text, picker("Schema", "version", versions, version, (one) => href("schemas", name, one)), source(shown));
    const earlier = versions.filter((one) => one < version);
    const from = Number(place.query.get("from")) || earlier.at(-1);
    compared.hidden = !from;
    if (!from) return;
    const difference = await run("schema diff", [name], { from, to: version });
    fill(compared, picker("Changes since", "from", earlier, from, (one) => `${href("schemas", name, version)}?from=${one}`), changes(difference));
    const first = compared.querySelector("ins, del");
    if (first instanceof HTMLElement && first.parentElement?.scrollTop === 0) first.parentElement.scrollTop = first.offsetTop - first.parentElement.offsetTop - 120;
  }, figures.node, h("div", { class: "pair" }, text, compared)));
}
