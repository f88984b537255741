// Calls to the node: signing in, running commands, and running them again while a view is open.

import { SignedOut, post, storedAs } from "./node.js";
import { authorization, endLogin, hasLogin } from "./provider.js";

/** @import { Consequence, Facts, Report } from "./reports" */

const SESSION = storedAs("ottla-session");
/** The longest pause after slow looks, in milliseconds. */
export const REST_MAX = 15_000;

/** Who is signed in, and whether this console changes things. The two `sees_` fields are Describe and DescribeConfigs on the cluster. */
export const user = {
  principal: "", may_change: false, sees_cluster: false, sees_settings: false, has_outside_registry: false, version: "",
  cluster_id: /** @type {string | null} */ (null), groups: /** @type {string[]} */ ([]), groups_unknown: /** @type {string | null} */ (null),
};

/** @param {unknown} error */
export const isDenial = (error) => /authorization.failed|not authorized/i.test(String(error));

const session = () => ({ "x-ottla-session": sessionStorage.getItem(SESSION) ?? "" });

/**
 * A call in the name of whoever is signed in.
 * @param {string} name
 * @param {unknown} body
 */
async function call(name, body) {
  try {
    const token = await authorization();
    // A session that an earlier password has left on one node must not replace the person there.
    return await post(name, body, token.authorization ? token : session());
  } catch (error) {
    if (error instanceof SignedOut && name === "run") dispatchEvent(new Event("signed-out"));
    throw error;
  }
}

export async function loadUser() {
  Object.assign(user, await call("user", {}));
}

export const hasSession = () => hasLogin() || sessionStorage.getItem(SESSION) !== null;

/** @param {string} authorization */
export async function signIn(authorization) {
  sessionStorage.setItem(SESSION, (await post("login", {}, { authorization })).session);
}

export async function signOut() {
  const ofPassword = post("logout", {}, session()).finally(() => sessionStorage.removeItem(SESSION));
  await Promise.allSettled([ofPassword, endLogin()]);
}

/** @typedef {Record<string, string | number | boolean | undefined | string[]>} Flags Those that are empty or false are left out. */

/** @param {Flags} flags */
function spell(flags) {
  const all = Object.entries(flags).flatMap(([name, values]) => [values].flat().map((value) => ({ name, value })));
  const given = all.filter(({ value }) => value !== undefined && value !== "" && value !== false);
  return given.map(({ name, value }) => (value === true ? `--${name}` : `--${name}=${value}`));
}

/** A command has failed. */
export class CommandError extends Error {
  /**
   * @param {string} message
   * @param {Facts} facts
   */
  constructor(message, facts) {
    super(message);
    this.facts = facts;
  }
}

/**
 * Runs a command of the command line in the node, and returns its JSON. `remarks` are the lines of its standard error, which
 * say what the JSON lacks.
 * @template {string} C
 * @param {C} command
 * @param {string[]} [names]
 * @param {Flags} [flags]
 * @param {string} [input]
 * @returns {Promise<Report<C> & { remarks: string[], facts: Facts, consequences?: Consequence[] }>}
 */
export async function run(command, names = [], flags = {}, input = "") {
  const { report, error, messages, facts } = await call("run", { command, names, flags: spell(flags), input });
  if (error === null) return { ...report, remarks: messages, facts };
  // Where a command has failed for a row, that row says why.
  const rows = Object.values(report ?? {}).flat();
  const reasons = new Set([...rows.map((row) => row?.message ?? row?.error), ...messages].filter(Boolean));
  throw new CommandError([error, ...reasons].join(": "), facts);
}

const CONTROL = /\p{Cc}/u;

/**
 * A word for a shell, by the rules of `shell_word` in the command line.
 * @param {string} word
 */
function shellWord(word) {
  if (CONTROL.test(word)) return /^--[\w-]+=/.test(word) ? word.replace(/=.*/s, "=NAME") : "NAME";
  return /^(?!=)[\p{Alphabetic}\p{N}_.,:=@+/-]+$/u.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * The same command as it is typed. Names come last, after `--`, if one looks like a flag.
 * @param {string} command
 * @param {string[]} [names]
 * @param {Flags} [flags]
 */
export function commandLine(command, names = [], flags = {}) {
  const named = names.map((name) => (CONTROL.test(name) ? "NAME" : name));
  const words = named.some((name) => name.startsWith("-")) ? [...spell(flags), "--", ...named] : [...named, ...spell(flags)];
  return ["ottla", command, ...words.map(shellWord)].join(" ");
}

/**
 * Runs `look` now and then every `pause` ms, until `signal` ends it. It rests while the tab is hidden, and longer after slow looks.
 * Any change that the user makes has it look at once.
 * @param {AbortSignal} signal
 * @param {number} pause
 * @param {() => Promise<void>} look
 */
export async function poll(signal, pause, look) {
  let before = 0;
  while (!signal.aborted) {
    const began = performance.now();
    if (!document.hidden) await look();
    const took = performance.now() - began;
    // One slow look is a failover, and must not delay the news of it.
    const rest = Math.max(pause, Math.min(REST_MAX, 4 * Math.min(took, before)));
    before = took;
    const woken = new AbortController();
    await new Promise((wake) => {
      setTimeout(wake, rest);
      addEventListener("changed", wake, { signal: woken.signal });
      document.addEventListener("visibilitychange", wake, { signal: woken.signal });
    });
    woken.abort();
  }
}
