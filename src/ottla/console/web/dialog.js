// The dialogs in which things are changed. A second click or Enter never does harm here:
//
// - A button that acts is disabled for a moment after it has appeared, and while the dialog waits.
// - A preview is confirmed with a button of its own, which Enter in a field does not press.
// - After a change, the form is not sent again until it has been edited.

import { run } from "./api.js";
import { button, fill, h, notice, remarksOf, row, sentence } from "./dom.js";
import { valuesOf } from "./form.js";
import { capitalized, clip, reason } from "./format.js";
import { Unanswered } from "./node.js";

/** @import { Flags } from "./api.js" */
/** @import { Child } from "./dom.js" */
/** @import { Values } from "./form.js" */
/** @typedef {[command: string, names?: string[], flags?: Flags, input?: string]} Command */

/**
 * @typedef {object} Steps What a dialog can do when it is sent. Each step shows the remarks of its command.
 * @property {typeof run} look Runs a command that changes nothing, and shows its consequences. An edit of the form ends the steps.
 * @property {<T>(work: Promise<T>) => Promise<T>} wait Shows that the dialog waits for other work.
 * @property {(label: string) => Promise<void>} confirm Waits until the user has pressed a button with this label.
 * @property {typeof run} change Runs a command that changes something.
 * @property {typeof run} destroy The same after a dry run. If that has consequences, the user has to confirm them.
 */

/**
 * @typedef {object} About
 * @property {string} title
 * @property {string} action The label of the button that sends the form.
 * @property {boolean} [danger]
 * @property {Command} [doomed] A command whose consequences are shown as the dialog opens, so that `action` confirms them.
 * @property {string} [again] The label of a button that repeats a change.
 * @property {Record<string, string>} [flags] How the dialog's fields are called, by the flags that messages name.
 * @property {() => void} [forget] Removes a result, because the form has been edited or is sent again.
 */

/** Longer than the gap of a double click, in milliseconds. */
const SETTLING = 700;
/** A command that fails after this many milliseconds may have given up on the answer of another node. */
const COMMAND_TIMEOUT = 3000;
const MAY_HAVE_HAPPENED = "This may have happened all the same, so check before you repeat it.";

/** The form was edited, sent again or closed, so its preview no longer counts. */
class Abandoned extends Error {}

/** @param {number} ms */
const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));

/** @type {(command: Command) => Command} */
const dryRun = ([command, names, flags, input]) => [command, names, { ...flags, "dry-run": true }, input];

/**
 * Opens a dialog. It closes when `submit` has succeeded, unless that returns "stay". The page then shows the remarks.
 * @param {About} about
 * @param {Child[]} children
 * @param {(values: Values, steps: Steps) => Promise<unknown>} submit
 */
export function dialog({ title, action, danger, doomed, again, flags = {}, forget }, children, submit) {
  const send = h("button", { class: danger ? "danger" : "primary" }, action);
  const accept = h("button", { type: "button", hidden: true });
  const close = button("Close", () => node.close());
  const effects = h("div", { class: "notice bad consequences", role: "status" });
  const remarks = h("div", { class: "notice warn remarks", role: "status" });
  const [trouble, waiting] = [notice(), h("span", { class: "dim", role: "status" })];
  const fields = h("form", { class: "fields" }, h("h2", {}, clip(title)), children, effects, remarks, trouble, row(send, accept, close, waiting));
  /** @type {HTMLDialogElement} */
  const node = h("dialog", { "aria-label": title }, fields);
  const state = { isWaiting: false, isSettling: true, hasChanged: false, isPreviewed: false };
  let attempt = new AbortController();
  /** @type {string[]} */
  let said = [];

  /** @param {Partial<typeof state>} news */
  function update(news) {
    Object.assign(state, news);
    send.disabled = state.isWaiting || state.isSettling || state.hasChanged;
    fields.ariaBusy = state.isWaiting ? "true" : null;
    fill(waiting, state.isWaiting && "Waiting for the node\u2026");
  }

  function abandon() {
    attempt.abort(new Abandoned());
    attempt = new AbortController();
    accept.hidden = true;
    said = [];
    fill(remarks);
    if (!state.isPreviewed) fill(effects);
    forget?.();
  }

  /** @param {string} text */
  function inOwnWords(text) {
    const named = text.replace(/(?<=\s)--[a-z-]+/g, (flag) => flags[flag] ?? flag);
    return /^[^`]*\s--[a-z]/.test(named) ? `${named} (that flag needs the command line)` : named;
  }

  /**
   * @template R
   * @param {Promise<R>} answer
   */
  async function awaited(answer) {
    const hadFocus = document.activeElement === send;
    update({ isWaiting: true });
    try {
      return await answer;
    } finally {
      update({ isWaiting: false });
      if (hadFocus) send.focus();
    }
  }

  /** @param {{ remarks: string[] }} report */
  function showRemarks(report) {
    said.push(...report.remarks.map(inOwnWords));
    fill(remarks, remarksOf(said));
  }

  /** @param {AbortSignal} signal */
  function stepsOf(signal) {
    /** @type {Steps} */
    const steps = {
      wait: awaited,
      async look(...command) {
        const report = await awaited(run(...command));
        signal.throwIfAborted();
        showRemarks(report);
        fill(effects, (report.consequences ?? []).map(({ message }) => h("p", {}, sentence(capitalized(message)))));
        return report;
      },
      async confirm(label) {
        signal.throwIfAborted();
        fill(accept, label);
        Object.assign(accept, { className: effects.hasChildNodes() ? "danger" : "primary", hidden: false, disabled: true });
        await sleep(SETTLING);
        signal.throwIfAborted();
        accept.disabled = false;
        await new Promise((confirmed, abandoned) => {
          accept.addEventListener("click", confirmed, { once: true, signal });
          signal.addEventListener("abort", () => abandoned(signal.reason));
        });
        accept.hidden = true;
      },
      async change(...command) {
        signal.throwIfAborted();
        const began = Date.now();
        const report = await awaited(run(...command).finally(() => update({ hasChanged: true }))).catch((error) => {
          if (error instanceof Unanswered) throw new Error(`The node's answer was lost. ${MAY_HAVE_HAPPENED}`);
          throw Date.now() - began < COMMAND_TIMEOUT ? error : new Error(`${reason(error)}. ${MAY_HAVE_HAPPENED}`);
        });
        said = [];
        showRemarks(report);
        fill(effects);
        return report;
      },
      async destroy(...command) {
        if (!state.isPreviewed && (await steps.look(...dryRun(command))).consequences) await steps.confirm(`${action} anyway`);
        return steps.change(...command);
      },
    };
    return steps;
  }

  /** @param {unknown} error */
  function report(error) {
    if (error instanceof Abandoned) return;
    const text = inOwnWords(reason(error));
    if (node.open) fill(trouble, text);
    else dispatchEvent(new CustomEvent("remarks", { detail: [`${title}: ${text}`] }));
  }

  async function act() {
    abandon();
    fill(trouble);
    update({ hasChanged: false });
    const [steps, address] = [stepsOf(attempt.signal), location.hash];
    let repeat = again;
    try {
      if ((await submit(valuesOf(fields), steps)) !== "stay") {
        dispatchEvent(new CustomEvent("remarks", { detail: said }));
        node.close();
      }
    } catch (error) {
      if (error instanceof Abandoned) return;
      report(error);
      repeat = "Try again";
    }
    if (!state.hasChanged) return;
    // A view that is being left must not look at what the change has deleted.
    if (location.hash === address) dispatchEvent(new Event("changed"));
    if (repeat && node.open) await steps.confirm(repeat).then(act, report);
  }

  async function settle() {
    // Without a signal that edits abort, because the command does not depend on the form.
    if (doomed) await stepsOf(new AbortController().signal).look(...dryRun(doomed)).then(() => update({ isPreviewed: true }), report);
    await sleep(SETTLING);
    update({ isSettling: false });
  }

  fields.addEventListener("submit", (event) => {
    event.preventDefault();
    if (!send.disabled) void act();
  });
  fields.addEventListener("input", () => {
    abandon();
    update({ hasChanged: false, isSettling: state.isSettling && Boolean(doomed) });
  });
  node.addEventListener("close", () => {
    attempt.abort(new Abandoned());
    node.remove();
  });
  close.autofocus = !fields.querySelector("input, select, textarea");
  update({});
  document.body.append(node);
  node.showModal();
  void settle();
  return fields;
}

/**
 * A button that says what a command destroys, and asks before it runs that command.
 * @param {string} action
 * @param {string} question
 * @param {Command} doomed
 * @param {() => unknown} [afterwards]
 */
export const destroyer = (action, question, doomed, afterwards) => button(action, () => {
  dialog({ title: question, action, danger: true, doomed }, [], (_, { destroy }) => destroy(...doomed).then(afterwards));
}, "danger");

/**
 * A button that asks before it runs a harmless command.
 * @param {string} action
 * @param {string} question
 * @param {Command} command
 */
export const remover = (action, question, command) => button(action, () => {
  dialog({ title: question, action, danger: true }, [], (_, { change }) => change(...command));
}, "danger");
