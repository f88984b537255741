// Users, ACLs and quotas.

import { CommandError, run, user } from "../api.js";
import { destroyer, dialog, remover } from "../dialog.js";
import { badge, button, fill, h, panel, row, sentence, stack, tabs } from "../dom.js";
import { choice, field } from "../form.js";
import { bytes, count } from "../format.js";
import { table } from "../table.js";

/** @import { Command } from "../dialog.js" */
/** @import { Place } from "../dom.js" */
/** @import { Acl, Quota, User } from "../reports" */

/** @param {string[]} words */
const options = (...words) => words.map((word) => /** @type {[string, string]} */ ([word, word]));
/** From `TransactionalId` or `producer_byte_rate` to the word of the flag. */
const flag = (/** @type {string} */ name) => name.replace(/(?<=[a-z])(?=[A-Z])|_/g, "-").toLowerCase();

const OPERATIONS = options("read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs", "cluster-action", "idempotent-write", "all");
const RESOURCES = options("topic", "group", "transactional-id", "subject", "cluster");
const LIMITS = options("producer-byte-rate", "consumer-byte-rate", "request-percentage", "controller-mutation-rate", "connection-creation-rate");
const FIELDS = { "--prefixed": 'the pattern "Prefixed"', "--host": 'the field "From host"', "--member-of": 'the field "Member of these groups"' };

/** @param {Place} place */
function users(place) {
  const password = () => field("New password", "password", { type: "password", autocomplete: "new-password", required: true });
  const create = () => dialog({ title: "Create a user", action: "Create" }, [field("Name", "name", { required: true }), password()], (value, { change }) => change("user create", [value("name")], {}, value("password")));
  const replace = (/** @type {string} */ name) => dialog({ title: `Password of ${name}`, action: "Change", doomed: ["user passwd", [name]] }, [password()],
    (value, { destroy }) => destroy("user passwd", [name], {}, value("password")));
  const list = table((/** @type {User} */ one) => one.name, [
    { title: "User", value: (one) => one.name },
    { title: "Mechanisms", value: (one) => one.mechanisms.join(", "), wide: true },
    { title: "", show: ({ name }) => user.may_change && [button("Password", () => replace(name)), " ", destroyer("Delete", `Delete the user ${name}?`, ["user delete", [name]])] },
  ], { empty: "There are no users with passwords.", filter: "Filter users" });
  const about = { title: "Users", command: "ottla user list", pause: 5000, actions: [user.may_change && button("Create user", create, "primary")] };
  return panel(place, about, async () => list.set((await run("user list")).users), list.node);
}

function addAcl() {
  const fields = [
    choice("Permission", "permission", options("allow", "deny")),
    field("User, Group:NAME, or * for everybody", "user", { required: true }),
    choice("Operation", "operation", OPERATIONS),
    choice("Resource type", "resource", RESOURCES),
    field("Resource name, or * for all", "name"),
    choice("Pattern", "pattern", [["", "Literal"], ["prefixed", "Prefixed"]]),
    field("From host", "host", { placeholder: "anywhere" }),
  ];
  dialog({ title: "Add an ACL", action: "Add", flags: FIELDS }, fields, (value, { destroy }) => destroy("acl add", [], {
    [value("permission")]: value("user"),
    [value("resource")]: value("resource") === "cluster" || value("name"),
    operation: value("operation"),
    prefixed: Boolean(value("pattern")),
    host: value("host"),
  }));
}

function checkAcl() {
  const verdict = h("p", { role: "status" });
  const fields = [field("User", "user", { required: true }), field("Member of these groups, one on each line", "groups", { rows: 2 }), choice("Operation", "operation", OPERATIONS), choice("Resource type", "resource", RESOURCES), field("Resource name", "name"), field("From host", "host"), verdict];
  dialog({ title: "May a user do this?", action: "Check", flags: FIELDS, forget: () => fill(verdict) }, fields, async (value, { look }) => {
    const resource = value("resource") === "cluster" ? "cluster" : `${value("resource")}:${value("name")}`;
    const flags = { host: value("host"), "member-of": value("groups").split(/\r?\n/) };
    const { allowed, reason } = await look("acl check", [value("user"), value("operation"), resource], flags);
    fill(verdict, badge(allowed ? "allowed" : "denied", allowed ? "good" : "bad"), ` ${reason}`);
    return "stay";
  });
}

/** @type {(acl: Acl) => Command} */
const removal = (acl) => ["acl remove", [], {
  [flag(acl.permission)]: acl.principal,
  [flag(acl.resource_type)]: flag(acl.resource_type) === "cluster" || acl.name,
  operation: flag(acl.operation),
  prefixed: flag(acl.pattern_type) === "prefixed",
  host: acl.host,
}];

/** @param {Place} place */
function acls(place) {
  const named = (/** @type {Acl} */ acl) => `${acl.resource_type} ${acl.name}`.replace(/^Topic @subject:/, "Subject ");
  const resource = (/** @type {Acl} */ acl) => `${named(acl)}${flag(acl.pattern_type) === "prefixed" ? " (prefix)" : ""}`;
  const list = table((/** @type {Acl} */ acl) => JSON.stringify(acl), [
    { title: "Principal", value: (acl) => acl.principal },
    { title: "Operation", value: (acl) => `${acl.permission} ${acl.operation}`, show: (acl) => [badge(acl.permission, flag(acl.permission) === "allow" ? "good" : "bad"), ` ${acl.operation}`] },
    { title: "Resource", value: resource },
    { title: "Host", value: (acl) => acl.host, wide: true },
    { title: "", show: (acl) => user.may_change && destroyer("Remove", `Remove "${acl.permission} ${acl.principal} to ${acl.operation} ${resource(acl)}"?`, removal(acl)) },
  ], { empty: "There are no ACLs.", filter: "Filter ACLs" });
  const actions = row(button("Check", checkAcl), user.may_change && button("Add ACL", addAcl, "primary"));
  const unused = h("p", { hidden: true }, sentence("This cluster does not use ACLs, so every client may do everything. To use them, set `authorizer.class.name` on all nodes."));
  actions.hidden = true;
  return panel(place, { title: "ACLs", command: "ottla acl list", pause: 5000, actions: [actions] }, async () => {
    const listed = await run("acl list").catch((error) => {
      if (!(error instanceof CommandError && error.facts.lacks_authorizer)) throw error;
    });
    for (const node of [actions, list.node]) node.hidden = !listed;
    unused.hidden = Boolean(listed);
    if (listed) list.set(listed.acls);
  }, unused, list.node);
}

function setQuota() {
  const fields = [
    choice("For", "kind", options("user", "client-id", "ip")),
    field("Name or address", "name", { placeholder: "each that has no quota of its own" }),
    choice("Quota", "limit", LIMITS),
    field("Limit per second", "value", { required: true, placeholder: "5MB, or a number" }),
  ];
  dialog({ title: "Set a quota", action: "Set" }, fields, (value, { change }) => {
    return change("quota set", [value("name") ? `${value("kind")}:${value("name")}` : `default-${value("kind")}`], { [value("limit")]: value("value") });
  });
}

/** @param {Place} place */
function quotas(place) {
  const who = (/** @type {Quota} */ { entity }) => Object.entries(entity).map(([kind, name]) => (name === null ? `default-${kind}` : `${kind}:${name}`));
  const list = table((/** @type {Quota} */ quota) => JSON.stringify([quota.entity, quota.key]), [
    { title: "For", value: (quota) => who(quota).join(" ") },
    { title: "Quota", value: (quota) => flag(quota.key) },
    { title: "Limit", value: (quota) => quota.value, show: ({ key, value }) => (key.includes("byte") ? `${bytes(value)}/s` : value), number: count },
    { title: "", show: (quota) => user.may_change && remover("Remove", `Remove the ${flag(quota.key)} of ${who(quota).join(" ")}?`, ["quota set", who(quota), { [flag(quota.key)]: "off" }]) },
  ], { empty: "There are no quotas.", filter: "Filter quotas" });
  const about = { title: "Quotas", command: "ottla quota list", pause: 5000, actions: [user.may_change && button("Set quota", setQuota, "primary")] };
  return panel(place, about, async () => list.set((await run("quota list")).quotas), list.node);
}

const PARTS = new Map(Object.entries({ users, acls, quotas }));

/** @param {Place} place */
export function access(place) {
  const part = PARTS.has(place.path[1] ?? "") ? String(place.path[1]) : user.sees_cluster ? "users" : "quotas";
  const listed = [...(user.sees_cluster ? ["Users", "ACLs"] : []), ...(user.sees_settings ? ["Quotas"] : [])];
  return stack(h("h1", {}, "Access"), tabs(["access"], listed, part), PARTS.get(part)?.(place));
}
