// One call of the console's API, and where the page keeps what it has to remember.

/**
 * The name of an item in the browser's storage. Behind a proxy, the consoles of several clusters can share an origin.
 * @param {string} name
 */
export const storedAs = (name) => (location.pathname === "/" ? name : `${location.pathname} ${name}`);

/** The node has refused a call. */
export class Refusal extends Error {
  /**
   * @param {{ error: string, renewal?: string | null }} answer
   * @param {number} status
   */
  constructor(answer, status) {
    super(answer.error);
    this.status = status;
    this.answer = answer;
  }
}

/** The node wants a login. */
export class SignedOut extends Refusal {}

/** Shows the node that this is its own page, if a proxy changes the Host header. No other origin can read it. */
let secret = "";

/** No answer of the node has arrived, so a call may or may not have had its effect. */
export class Unanswered extends Error {}

/** A node gives a command 15 seconds, and its provider nearly 20. */
const DEADLINE = 25_000;

/**
 * Sends a request, and reads the whole answer.
 * @param {string} path
 * @param {RequestInit} [request]
 */
export async function reach(path, request) {
  try {
    const response = await fetch(path, { ...request, signal: AbortSignal.timeout(DEADLINE) });
    return { ok: response.ok, status: response.status, type: response.headers.get("content-type") ?? "", text: await response.text() };
  } catch {
    throw new Unanswered("This node does not answer. What is shown may be out of date; every other node has a console too.");
  }
}

/** Returns whether the node has sent its secret. */
async function readSecret() {
  const response = await reach("console/secret");
  const isFromNode = response.ok && response.type.startsWith("text/plain");
  if (isFromNode) secret = response.text;
  return isFromNode;
}

/**
 * @param {string} name
 * @param {unknown} body
 * @param {Record<string, string>} [headers]
 */
export async function post(name, body, headers = {}) {
  const send = () => {
    const all = { "content-type": "application/json", "x-ottla-secret": secret, ...headers };
    return reach(`console/api/${name}`, { method: "POST", body: JSON.stringify(body), headers: all });
  };
  let response = await send();
  // A refused call has had no effect. It may have lacked the secret, which changes when the node restarts.
  if (response.status === 403 && (await readSecret())) response = await send();
  const { type, text } = response;
  if (type.startsWith("text/html")) {
    const isTooLong = "authorization" in headers && [400, 431].includes(response.status);
    const cure = isTooLong ? "If your token has many groups, let the proxy accept larger headers." : "Reload the page, or check the proxy.";
    throw new (response.status >= 500 ? Unanswered : Error)(`A proxy answered in place of the node, with status ${response.status}. ${cure}`);
  }
  const answer = type.startsWith("application/json") ? JSON.parse(text) : { error: text };
  if (!response.ok) throw new (response.status === 401 ? SignedOut : Refusal)(answer, response.status);
  return answer;
}
