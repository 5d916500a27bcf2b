// Requests to the node, with the credentials of this tab.

/** @typedef {"ops" | "admin"} CredentialKind */

const TIMEOUT_MS = 12_000;

/** An error that a retry cannot fix, such as an invalid topic name. */
export class InvalidRequest extends Error {}

/** Dispatches an event named after the credential that the node has rejected, with the reason as its `detail`. */
export const rejections = new EventTarget();

/** The credentials survive a reload, and end with the tab. */
export const credentials = {
  /** @param {CredentialKind} kind */
  get: (kind) => sessionStorage.getItem(`fanfare.${kind}`),
  /** @param {CredentialKind} kind @param {string} value */
  set: (kind, value) => sessionStorage.setItem(`fanfare.${kind}`, value),
  /** @param {CredentialKind} kind */
  remove: (kind) => sessionStorage.removeItem(`fanfare.${kind}`),
};

/** @param {Headers} headers @param {string} name @param {CredentialKind} kind */
function addCredential(headers, name, kind) {
  const value = credentials.get(kind);
  // `fetch` sends one byte for each character of a header.
  if (value) headers.set(name, `Bearer ${String.fromCharCode(...new TextEncoder().encode(value))}`);
}

/**
 * Keeps the digits of a number that JavaScript would round, such as a 64-bit ID in a payload.
 * @param {string} _key @param {unknown} value @param {{source: string}} [context]
 */
function keepDigits(_key, value, context) {
  const changed = typeof value === "number" && context && String(value) !== context.source;
  return changed && JSON.rawJSON ? JSON.rawJSON(context.source) : value;
}

/** @param {Response} response @param {string} body */
function toError(response, body) {
  const problem = response.headers.get("Content-Type")?.includes("json") ? JSON.parse(body) : null;
  const detail = problem?.detail ?? `The response was ${response.status}. ${body.slice(0, 300)}`;
  // Only the client port's router responds with JSON, so any other 401 is about the operator's token.
  if (response.status === 401 || problem?.code === "forbidden") {
    rejections.dispatchEvent(new CustomEvent(problem ? "admin" : "ops", { detail: problem?.detail }));
  }
  return response.status === 400 ? new InvalidRequest(detail) : new Error(detail);
}

/**
 * Sends a request, and throws an error with a message for the operator if it fails. Empty parameters are omitted.
 * @template {keyof Responses} Route
 * @param {Route} route
 * @param {Record<string, string | number | null | undefined>} [query]
 * @param {{method?: string, body?: string, type?: string, signal?: AbortSignal}} [options]
 * @returns {Promise<Responses[Route]>}
 */
export async function request(route, query = {}, { method = "GET", body, type = "application/json", signal } = {}) {
  const headers = new Headers({ "Fanfare-Console": "1" });
  addCredential(headers, "Authorization", "ops");
  if (route !== "overview") addCredential(headers, "Fanfare-Admin-Authorization", "admin");
  if (body !== undefined) headers.set("Content-Type", type);
  const pairs = Object.entries(query).flatMap(([name, value]) => (value ? `${name}=${encodeURIComponent(value)}` : []));
  const timeout = AbortSignal.timeout(TIMEOUT_MS + 1000 * Number(query.wait ?? 0));
  const init = { method, body, headers, signal: AbortSignal.any([timeout, signal ?? timeout]) };
  let response, text;
  try {
    response = await fetch(`console/api/${route}?${pairs.join("&")}`, init);
    text = await response.text();
  } catch (cause) {
    const outcome = method === "GET" ? "" : " It may have carried out the request.";
    throw new Error(`The node does not respond.${outcome}`, { cause });
  }
  if (!response.ok) throw toError(response, text);
  return JSON.parse(text, keepDigits);
}

/**
 * Returns a topic, or null if it is not listed.
 * @param {string} name @param {AbortSignal} signal
 */
export async function findTopic(name, signal) {
  const { topics } = await request("v1/topics", { prefix: name, limit: 1 }, { signal });
  return topics.find(({ topic }) => topic === name) ?? null;
}
