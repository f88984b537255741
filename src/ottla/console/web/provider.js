// Signing in through the identity provider, and keeping its token fresh (docs/formats/sign-in.md).
//
// The tab keeps the whole login, so any node can answer any call.

import { toBase64 } from "./format.js";
import { Refusal, SignedOut, post, storedAs } from "./node.js";

/** @typedef {{ token: string, renewal: string | null, renewAt: number, expiresAt: number }} Login */
/** @typedef {{ token: string, renewal: string | null, lifetime_ms: number }} Grant */
/** @typedef {{ console_url: string, console_urls?: string[] }} Offer */

const LOGIN = storedAs("ottla-login");
/** The verifier, the state and the route of a sign-in, while the tab is at the provider. */
const PENDING = storedAs("ottla-sign-in");
/** A token counts as expired this many milliseconds early, so that it is still valid when it arrives. */
const MARGIN = 1000;
const RETRY_AFTER = 2000;

/** @type {Promise<void> | undefined} A provider may end a login whose refresh token is used twice. */
let renewing;
/** @type {Promise<void> | undefined} */
let leaving;
/** Why the last renewal has failed. */
let trouble = "";

/** @returns {Login | null} */
const stored = () => JSON.parse(sessionStorage.getItem(LOGIN) ?? "null");
/** @param {Login} login */
const store = (login) => sessionStorage.setItem(LOGIN, JSON.stringify(login));
export const hasLogin = () => stored() !== null;
export const forgetLogin = () => sessionStorage.removeItem(LOGIN);

/** Forgets the login, and tells the node. It revokes nothing, because Keycloak would end the logins of commands from the same browser too. */
export async function endLogin() {
  const login = stored();
  forgetLogin();
  if (login) await post("logout", {}, { authorization: `Bearer ${login.token}` });
}

/** @param {Grant} grant */
function keep({ token, renewal, lifetime_ms }) {
  if (lifetime_ms <= MARGIN) throw new Error("The provider's token has already expired. Compare the clocks of the node and the provider.");
  store({ token, renewal, renewAt: Date.now() + (lifetime_ms - MARGIN) / 2, expiresAt: Date.now() + lifetime_ms - MARGIN });
}

/** @param {Uint8Array} bytes */
const toBase64Url = (bytes) => toBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
const random = () => toBase64Url(crypto.getRandomValues(new Uint8Array(32)));

/** The address of this page, without a route. */
export const pageAddress = () => location.origin + location.pathname;

/**
 * An address with the slash at its end that `pageAddress` has.
 * @param {string} url
 */
export const asPage = (url) => new URL(url).href.replace(/\/?$/, "/");

/**
 * The fields that name this console as the one to come back to. The first one is the node's default, and a node of 0.1.7 refuses the field.
 * @param {Offer} offer
 */
function ownConsole({ console_url, console_urls = [] }) {
  const own = console_urls.find((url) => asPage(url) === pageAddress());
  return own === console_url ? {} : { console: own };
}

/**
 * Goes to the provider, which sends the tab back with a code.
 * @param {boolean} [isRenewal] Then the visit does not stay in the tab's history.
 */
export async function visitProvider(isRenewal = false) {
  const back = ownConsole(await post("provider", {}));
  const [verifier, state] = [random(), random()];
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier));
  const { url } = await post("begin", { holder: "page", ...back, challenge: toBase64Url(new Uint8Array(digest)), state });
  sessionStorage.setItem(PENDING, JSON.stringify({ verifier, state, back, route: location.hash }));
  forgetLogin();
  if (isRenewal) location.replace(url);
  else location.assign(url);
}

/** Returns the provider's answer if the page's address has one, and removes it from the address and the tab's history. */
export function takeAnswer() {
  const places = [location.hash, location.search].map((text) => new URLSearchParams(text.startsWith("#/") ? "" : text.slice(1)));
  const answer = places.find((fields) => fields.has("state") && (fields.has("code") || fields.has("error")));
  if (answer) history.replaceState(null, "", location.pathname);
  return answer;
}

/**
 * Finishes the sign-in that this tab has begun.
 * @param {URLSearchParams} answer
 */
export async function finishSignIn(answer) {
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? "null");
  sessionStorage.removeItem(PENDING);
  if (pending?.state !== answer.get("state")) throw new Error("This tab has not begun that sign-in. Sign in again.");
  history.replaceState(null, "", location.pathname + pending.route);
  const code = answer.get("code");
  if (!code) throw new Error(`The provider has refused the sign-in: ${answer.get("error_description") ?? answer.get("error")}`);
  keep(await post("finish", { holder: "page", ...pending.back, code, verifier: pending.verifier }));
}

/** @param {Login} login */
async function renew(login) {
  const isCurrent = () => stored()?.token === login.token;
  try {
    const grant = await post("renew", { renewal: login.renewal });
    if (isCurrent()) keep(grant);
  } catch (error) {
    trouble = error instanceof Error ? error.message : String(error);
    const replacement = error instanceof Refusal ? error.answer.renewal : null;
    const renewal = error instanceof SignedOut ? null : (replacement ?? login.renewal);
    if (isCurrent()) store({ ...login, renewal, renewAt: Date.now() + RETRY_AFTER });
  }
}

/**
 * The header with the person's token, if there is one. A token that is still valid is used whatever the provider does.
 * @returns {Promise<Record<string, string>>}
 */
export async function authorization() {
  await leaving;
  let login = stored();
  if (login?.renewal && Date.now() >= login.renewAt) {
    renewing ??= renew(login).finally(() => (renewing = undefined));
    if (Date.now() >= login.expiresAt) await renewing;
    login = stored();
  }
  if (!login) return {};
  if (Date.now() < login.expiresAt) return { authorization: `Bearer ${login.token}` };
  if (login.renewal) throw new Error(`Your login cannot be renewed at the moment. ${trouble}`);
  if (document.querySelector("dialog[open], :is(input, textarea):focus")) {
    throw new Error("Your login has expired. Copy what you have typed and leave the form, and the page signs you in again.");
  }
  // Other calls wait until the tab has left, or the attempt has failed.
  leaving ??= visitProvider(true).then(() => new Promise((resume) => addEventListener("pageshow", () => resume(undefined), { once: true })));
  await leaving.finally(() => (leaving = undefined));
  return {};
}
