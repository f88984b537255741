// The frame of every page: signing in, the menu, and which view the address names.

import { hasSession, loadUser, signOut, user } from "./api.js";
import { badge, button, fill, h, href, notice, remarksOf, row, stack } from "./dom.js";
import { clip, reason } from "./format.js";
import { SignedOut } from "./node.js";
import { finishSignIn, forgetLogin, hasLogin, takeAnswer } from "./provider.js";
import { access } from "./views/access.js";
import { broker, brokers } from "./views/brokers.js";
import { clients } from "./views/clients.js";
import { group } from "./views/group.js";
import { groups } from "./views/groups.js";
import { mirror, mirrors } from "./views/mirrors.js";
import { overview } from "./views/overview.js";
import { problem } from "./views/problems.js";
import { schedule, schedules } from "./views/schedules.js";
import { schemas, subject } from "./views/schemas.js";
import { handOverPage, signInPage } from "./views/signin.js";
import { storage } from "./views/storage.js";
import { topic } from "./views/topic.js";
import { topics } from "./views/topics.js";
import { transaction, transactions } from "./views/transactions.js";

/** @import { Place } from "./dom.js" */

/** @type {{ title: string, all: (place: Place) => Node, one?: (place: Place, name: string) => Node, isListed?: () => boolean }[]} */
const VIEWS = [
  { title: "Overview", all: overview, one: problem },
  { title: "Topics", all: topics, one: topic },
  { title: "Schemas", all: schemas, one: subject },
  { title: "Groups", all: groups, one: group },
  { title: "Schedules", all: schedules, one: schedule },
  { title: "Transactions", all: transactions, one: transaction },
  { title: "Brokers", all: brokers, one: broker, isListed: () => user.sees_cluster },
  { title: "Storage", all: storage, isListed: () => user.sees_cluster },
  { title: "Mirrors", all: mirrors, one: mirror, isListed: () => user.sees_cluster },
  { title: "Clients", all: clients, isListed: () => user.sees_cluster },
  { title: "Access", all: access, isListed: () => user.sees_cluster || user.sees_settings },
];

const menu = h("nav", { "aria-label": "Views" });
const cluster = h("div", { class: "cluster" });
const who = h("div", { class: "who" });
const main = h("main", { tabindex: -1 });
/** What the last change has said. It lasts until the user dismisses it, or leaves the view to which the change has led. */
const remarks = h("aside", { class: "notice warn remarks", role: "status" });
const RETRY_AFTER = 2000;
let shown = new AbortController();
let retry = 0;

function leave() {
  shown.abort();
  shown = new AbortController();
  document.querySelectorAll("dialog").forEach((dialog) => dialog.close());
}

/** @param {string} part */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

let remarkedAt = "";

/** @param {string[]} lines */
function showRemarks(lines) {
  remarkedAt = location.hash;
  fill(remarks, lines.length > 0 && [...remarksOf(lines), button("Dismiss", () => fill(remarks))]);
}

function show() {
  if (!user.principal) return;
  if (location.hash !== remarkedAt) fill(remarks);
  leave();
  const [address = "", query] = location.hash.slice(2).split("?");
  const path = address.split("/").map(decoded);
  const view = VIEWS.find(({ title }) => title.toLowerCase() === path[0]) ?? VIEWS[0];
  if (!view) return;
  const place = { signal: shown.signal, path, query: new URLSearchParams(query) };
  const name = view.one && path[1];
  document.title = `${clip(name || view.title, 60)} \u00b7 ${location.hostname} \u00b7 ottla`;
  const listed = VIEWS.filter(({ isListed }) => isListed?.() ?? true);
  fill(menu, listed.map((other) => h("a", { href: href(other.title.toLowerCase()), "aria-current": other === view && "page" }, other.title)));
  main.replaceChildren(view.one && name !== undefined ? view.one(place, name) : view.all(place));
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
}

/** Names the cluster in the header. Its colour follows from its id, so it is the same on all of its nodes. */
function showCluster() {
  const id = user.cluster_id;
  if (!id) return;
  const hue = [...id].reduce((sum, character) => (sum * 31 + character.charCodeAt(0)) % 360, 0);
  document.body.style.setProperty("--cluster", `oklch(65% 0.17 ${hue})`);
  cluster.title = `Cluster ${id}, at ${location.host}`;
  fill(cluster, h("strong", {}, location.hostname), h("span", {}, id));
}

/** @param {unknown} [failure] */
function askForLogin(failure) {
  leave();
  forgetLogin();
  user.principal = "";
  fill(remarks);
  fill(menu);
  fill(who);
  main.replaceChildren(signInPage(start, failure));
  main.querySelector("input")?.focus();
}

const signOutButton = () => button("Sign out", () => signOut().finally(start));

/** Opens the groups that the node sees now, which a renewal may have changed. */
function groupsButton() {
  const label = () => (user.groups.length === 1 ? "1 group" : `${user.groups.length} groups`);
  const node = button(label(), async () => {
    await loadUser().catch(() => {});
    fill(node, label());
    /** @type {HTMLDialogElement} */
    const list = h("dialog", { "aria-label": "Your groups", close: () => list.remove() });
    const names = h("ul", {}, user.groups.map((name) => h("li", {}, h("code", {}, `Group:${name}`))));
    list.append(stack(h("h2", {}, "Your groups"), row(button("Close", () => list.close())), names));
    document.body.append(list);
    list.showModal();
  });
  return node;
}

async function start() {
  clearTimeout(retry);
  try {
    await loadUser();
  } catch (error) {
    if (error instanceof SignedOut) return askForLogin(hasLogin() ? "The node does not accept your login. Its log says why." : undefined);
    const trouble = notice();
    fill(trouble, reason(error));
    // The provider may be away. The page resumes when it is back, and a password works meanwhile.
    if (hasLogin()) {
      fill(who, signOutButton());
      retry = setTimeout(start, RETRY_AFTER);
    }
    return main.replaceChildren(trouble);
  }
  const readOnly = h("span", { title: "Start the node with http.console=write, or with users, to change things here." }, badge("read only", "dim"));
  const name = user.principal.replace(/^User:/, "");
  const ownGroups = user.groups_unknown ? h("span", { title: user.groups_unknown }, badge("groups unknown", "dim")) : user.groups.length > 0 && groupsButton();
  fill(who, !user.may_change && readOnly, name !== "ANONYMOUS" && clip(name, 40), ownGroups, hasSession() && signOutButton());
  showCluster();
  show();
}

/** Begins with the provider's answer, if the page was opened with one. */
async function open() {
  const answer = takeAnswer();
  if (!answer) return start();
  const handOver = handOverPage(answer);
  if (handOver) return main.replaceChildren(handOver);
  await finishSignIn(answer).then(start, askForLogin);
}

const brand = h("a", { class: "brand", href: "#/" }, h("img", { src: "console/icon.svg", alt: "", width: 24, height: 24 }), "ottla");
document.body.append(h("header", {}, brand, cluster, menu, who), remarks, main);
addEventListener("remarks", (event) => showRemarks(/** @type {CustomEvent<string[]>} */ (event).detail));
addEventListener("hashchange", show);
addEventListener("signed-out", () => user.principal && askForLogin("Your session has ended. Sign in again."));
addEventListener("keydown", (event) => {
  const input = main.querySelector("input");
  if (event.key !== "/" || !input || document.querySelector("dialog, :is(input, textarea, select):focus")) return;
  event.preventDefault();
  input.focus();
});
void open();
