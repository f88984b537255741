// The page on which people sign in, and the one that passes a sign-in on to `ottla login`.

import { signIn } from "../api.js";
import { button, fill, h, notice, sentence, stack } from "../dom.js";
import { field, form } from "../form.js";
import { clip, reason, toBase64 } from "../format.js";
import { Refusal, post } from "../node.js";
import { asPage, pageAddress, visitProvider } from "../provider.js";

/** @import { Offer } from "../provider.js" */

const PORT_MAX = 65535;
const RETRY_AFTER = 2000;
/** The query with which another console sends a person who has pressed its button. */
const AT_ONCE = "?sign-in";

/**
 * @param {() => Promise<void>} start What follows a login with a password or a pasted token.
 * @param {unknown} [failure] Why the last sign-in has failed.
 */
export function signInPage(start, failure) {
  const fields = [
    field("User", "user", { autocomplete: "username" }),
    field("Password", "password", { type: "password", autocomplete: "current-password" }),
    field("or a token", "token", { type: "password" }),
  ];
  const send = h("button", { class: "primary" }, "Sign in");
  const login = form(fields, [send], async (value) => {
    const basic = toBase64(new TextEncoder().encode(`${value("user")}:${value("password")}`));
    await signIn(value("token") ? `Bearer ${value("token").trim()}` : `Basic ${basic}`);
    await start();
  });
  const trouble = notice();
  fill(trouble, failure !== undefined && reason(failure));
  const page = h("div", { class: "panel login stack" }, h("h1", {}, "Sign in"), trouble, login);
  const visit = () => visitProvider().catch((error) => fill(trouble, reason(error)));
  /** @param {Offer} offered */
  function offer({ console_url, console_urls = [console_url] }) {
    // The provider sends the code only to these addresses, and only there can the tab keep the verifier.
    const homes = console_urls.map(asPage);
    const isHome = homes.includes(pageAddress());
    /** @param {string} home */
    const signInAt = (home) => `${home}${AT_ONCE}${location.hash}`;
    const company = button("Sign in with your company's login", () => (isHome ? visit() : location.assign(signInAt(asPage(console_url)))), "primary");
    const others = homes.slice(1).flatMap((home) => [" ", h("a", { href: signInAt(home) }, new URL(home).host)]);
    login.before(company);
    if (!isHome && others.length > 0) login.before(h("p", { class: "dim" }, "If its console does not answer, use", others));
    login.before(h("p", { class: "dim" }, "or as a user of the cluster:"));
    send.classList.remove("primary");
    if (isHome && location.search === AT_ONCE) {
      history.replaceState(null, "", location.pathname + location.hash);
      visit();
    }
  }
  function ask() {
    post("provider", {}).then(offer, (error) => {
      // A node without a provider refuses the call. Any other failure may pass.
      if (!(error instanceof Refusal && error.status === 404)) setTimeout(() => page.isConnected && ask(), RETRY_AFTER);
    });
  }
  ask();
  return page;
}

/**
 * The page for the provider's answer to `ottla login`, or `undefined` if the answer is to this page. The command's state names
 * its port, or 0 if it waits for a pasted code.
 * @param {URLSearchParams} answer
 */
export function handOverPage(answer) {
  const state = answer.get("state") ?? "";
  const port = Number(/^command\.(\d{1,5})\.[\w-]+$/.exec(state)?.[1]);
  if (!(port <= PORT_MAX)) return undefined;
  const code = answer.get("code");
  const description = answer.get("error_description");
  const error = { error: answer.get("error") ?? "", ...(description && { error_description: clip(description, 300) }) };
  const text = new URLSearchParams({ page: pageAddress(), state, ...(code ? { code } : error) }).toString();
  const refusal = !code && h("p", { class: "notice bad" }, `The provider has refused the sign-in (${clip(answer.get("error") ?? "", 40)}).`);
  const forward = () => location.replace(`http://127.0.0.1:${port}/?${text}`);
  const step = port
    ? [h("p", {}, sentence("Continue only if you have just run `ottla login` on this computer.")), button("Continue", forward, "primary")]
    : [
        h("p", {}, sentence("Paste this code into the `ottla login` that you have started yourself.")),
        code && h("p", { class: "notice bad" }, "Give it to nobody else: whoever asked for it can act as you."),
        h("textarea", { readonly: true, rows: 6, "aria-label": "Code", focus: ({ target }) => target instanceof HTMLTextAreaElement && target.select() }, text),
      ];
  return h("div", { class: "panel login" }, stack(h("h1", {}, "Sign in to the command line"), refusal, step));
}
