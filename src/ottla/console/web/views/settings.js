// The settings of a topic, a broker or a group, each with its unit and its meaning, and the dialog that edits one.

import { commandLine, run, user } from "../api.js";
import { destroyer, dialog, remover } from "../dialog.js";
import { badge, button, h, panel, sentence } from "../dom.js";
import { choice, field } from "../form.js";
import { clip } from "../format.js";
import { reach } from "../node.js";
import { breakable, table } from "../table.js";
import { entered, readable, typed, unitHint } from "../units.js";

/** @import { Steps } from "../dialog.js" */
/** @import { Child, Place } from "../dom.js" */
/** @import { Values } from "../form.js" */
/** @import { About, Setting } from "../reports" */
/** @typedef {Setting & Partial<About>} Described */

/**
 * @typedef {object} Owner What has the settings.
 * @property {"topic" | "broker" | "group"} kind
 * @property {string} command
 * @property {() => Promise<Setting[]>} list
 * @property {(setting: Setting) => Child} [scope] A field that says whose value is changed.
 * @property {(pair: string, values: Values, steps: Steps) => Promise<unknown>} set
 * @property {(setting: Setting) => Child} reset
 */

/** Kafka's names for where a value comes from, nearest first. */
const SOURCES = new Map([
  ["DYNAMIC_TOPIC_CONFIG", "This topic"],
  ["DYNAMIC_GROUP_CONFIG", "This group"],
  ["DYNAMIC_BROKER_CONFIG", "Broker"],
  ["DYNAMIC_DEFAULT_BROKER_CONFIG", "All brokers"],
  ["STATIC_BROKER_CONFIG", "Startup"],
  ["DEFAULT_CONFIG", "Default"],
]);
const rank = (/** @type {Setting} */ { source }) => [...SOURCES.keys()].indexOf(source);
const isDefault = (/** @type {Setting} */ { source }) => source === "DEFAULT_CONFIG";

/** @type {Record<Owner["kind"], Record<string, About>> | undefined} */
let catalogue;

/** @param {Described} setting */
const meaning = ({ documentation = "", default_for: topicKey = "" }) => sentence(`${documentation} ${catalogue?.topic[topicKey]?.documentation ?? ""}`.trim());

/** @param {Described} setting */
function valueOf({ key, value, sensitive }) {
  if (!value) return h("span", { class: "dim" }, sensitive ? "Hidden" : value === null ? "Not set" : "Empty");
  const text = readable(key, value);
  return [h("span", {}, breakable(clip(text))), text !== value && h("small", { class: "dim" }, value)];
}

/**
 * @param {Owner} owner
 * @param {Described} setting
 */
function edit(owner, setting) {
  const { key, value, choices = [], is_integer: isInteger, sensitive } = setting;
  const input = value && choices.includes(value)
    ? choice("Value", "value", choices.map((word) => [word, word]), value)
    : field("Value", "value", { value: isInteger ? typed(key, value ?? "") : (value ?? ""), type: sensitive ? "password" : "text" });
  const hint = isInteger && unitHint(key);
  const children = [h("p", {}, meaning(setting)), input, hint && h("p", { class: "dim" }, hint), owner.scope?.(setting)];
  dialog({ title: `Edit ${key}`, action: "Save" }, children, async (given, steps) => {
    return owner.set(`${key}=${isInteger && given("value") !== value ? entered(key, given("value")) : given("value")}`, given, steps);
  });
}

/**
 * @param {Place} place
 * @param {Owner} owner
 */
function settings(place, owner) {
  /** @type {Described[]} */
  let current = [];
  // A button outlives the refreshes that leave its cell unchanged, so it looks its setting up when it is pressed.
  const editButton = (/** @type {Described} */ setting) => button("Edit", () => edit(owner, current.find(({ key }) => key === setting.key) ?? setting));
  const actions = (/** @type {Described} */ setting) => (setting.read_only ? h("span", { class: "dim", title: "It changes only with a restart." }, "Read-only") : [editButton(setting), " ", owner.reset(setting)]);
  const list = table((/** @type {Described} */ setting) => `${setting.key} ${setting.source}`, [
    { title: "Setting", value: (setting) => setting.key, show: (setting) => [h("span", {}, breakable(setting.key)), " ", setting.used === false && badge("no effect", "dim"), h("small", { class: "dim" }, meaning(setting))] },
    { title: "Value", value: (setting) => setting.value, show: valueOf },
    { title: "Source", value: rank, show: (setting) => h("span", { class: isDefault(setting) ? "dim" : "strong" }, SOURCES.get(setting.source) ?? setting.source) },
    { title: "", show: (setting) => user.may_change && actions(setting) },
  ], { empty: "", filter: "Filter settings" });
  list.node.classList.add("settings");
  return panel(place, { command: owner.command, pause: 5000 }, async () => {
    const found = await owner.list();
    catalogue ??= JSON.parse((await reach("console/settings.json")).text);
    const described = found.map((setting) => /** @type {Described} */ ({ ...catalogue?.[owner.kind][setting.key], ...setting }));
    current = described.filter((setting) => setting.used !== false || !isDefault(setting));
    list.set(current.sort((a, b) => Number(a.read_only ?? 0) - Number(b.read_only ?? 0) || rank(a) - rank(b)));
  }, list.node);
}

/**
 * @param {Place} place
 * @param {string} name
 */
export const topicSettings = (place, name) => settings(place, {
  kind: "topic",
  command: commandLine("topic describe", [name], { configs: true }),
  list: async () => (await run("topic describe", [name])).topics[0].configs,
  set: (pair, _, { destroy }) => destroy("topic alter", [name], { set: pair }),
  reset: ({ key, source }) => source === "DYNAMIC_TOPIC_CONFIG" && destroyer("Reset", `Reset ${key} to the cluster's value?`, ["topic alter", [name], { delete: key }]),
});

/**
 * @param {Place} place
 * @param {string} id
 */
export function brokerSettings(place, id) {
  const isOwn = (/** @type {Setting} */ { source }) => source === "DYNAMIC_BROKER_CONFIG";
  return settings(place, {
    kind: "broker",
    command: commandLine("broker config list", [], { id, all: true }),
    list: async () => (await run("broker config list", [], { id, all: true })).settings,
    scope: (setting) => choice("Apply to", "scope", [[id, `Broker ${id} only`], ["", "All brokers that have no value of their own"]], isOwn(setting) ? id : ""),
    set: (pair, values, { destroy }) => destroy("broker config set", [pair], { id: values("scope") }),
    reset: (setting) => setting.source.startsWith("DYNAMIC") && destroyer("Reset", `Reset ${setting.key} for ${isOwn(setting) ? `broker ${id}` : "all brokers"}?`,
      ["broker config unset", [setting.key], { id: isOwn(setting) && id }]),
  });
}

/**
 * Shows only the settings that apply to the group's type.
 * @param {Place} place
 * @param {string} name
 */
export const groupSettings = (place, name) => settings(place, {
  kind: "group",
  command: commandLine("group config list", [name]),
  list: async () => {
    const [{ groups: [{ type }] }, { settings: all }] = await Promise.all([run("group describe", [name]), run("group config list", [name])]);
    return all.filter(({ key }) => key.startsWith("consumer.") !== (type === "share"));
  },
  set: (pair, _, { change }) => change("group config set", [name, pair]),
  reset: ({ key, source }) => source === "DYNAMIC_GROUP_CONFIG" && remover("Reset", `Reset ${key} to its default?`, ["group config unset", [name, key]]),
});
