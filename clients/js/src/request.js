// HTTP requests and event streams, and what their failures mean.

import { causes } from "./failure.js";

/** @typedef {import("./course.js").End} End */

/** Errors that mean that this machine has no network. */
const LOCAL = /ENETUNREACH|ENETDOWN|ENOTFOUND|EAI_AGAIN/;
/** Errors that happen before a request is written: the connection or the TLS handshake failed. */
const NOT_SENT = /REFUSED|NOTFOUND|UNREACH|ENETDOWN|EAI_AGAIN|CONNECT_T|CERT|UNABLE_TO_|HANDSHAKE|WRONG_VERSION|PACKET_LENGTH|INVALID_URL|before secure TLS|bad port/i;

/** @param {RegExp} pattern @param {unknown} error */
const matches = (pattern, error) => causes(error).some(({ code, message }) => pattern.test(`${code} ${message}`));

/** Returns the `End` of an attempt that reached no node. @param {unknown} cause @returns {End} */
export const unreachable = (cause) => ({ code: "unreachable", cause, local: globalThis.navigator?.onLine === false || matches(LOCAL, cause) });

/** Converts a thrown value to an `End`. A platform error, recognized by its name, becomes the cause. @param {any} error @returns {any} */
export const ending = (error) => (error?.name ? { cause: error } : { ...error });

/** Converts an error response to an `End`. @param {Response} response @param {string | null | undefined} token @returns {Promise<End>} */
async function refusal(response, token) {
  const { status } = response, header = response.headers.get("retry-after") ?? "";
  let text;
  try {
    text = (await response.text()).trim();
  } catch (cause) {
    // Without its body, a node's refusal of one topic would be mistaken for a proxy's refusal of everything.
    return { cause };
  }
  const end = { code: `http_${status}`, status, retry_after_ms: Number(header) * 1e3 || Date.parse(header) - Date.now() };
  try {
    const problem = JSON.parse(text);
    if (typeof problem.code === "string") return { ...end, ...problem, status };
  } catch (cause) {
    if (response.headers.get("content-type")?.includes("problem+json")) return { cause };
  }
  // A proxy may echo the request's headers, and the token must not appear in an error.
  const quotable = /^[^<]{1,300}$/.test(text) && !(token && text.includes(token.slice(-16)));
  return { ...end, detail: quotable ? text : `the server or a proxy responded with status ${status}` };
}

/**
 * Sends a request. Anything but success is thrown as an `End`.
 * @param {typeof fetch} fetchFn @param {string} url @param {string | null | undefined} token @param {RequestInit} [init]
 */
export async function request(fetchFn, url, token, init = {}) {
  const headers = { ...(token && { authorization: `Bearer ${token}` }) };
  /** @type {Response} */
  let response;
  try {
    response = await fetchFn(url, { cache: "no-store", headers, ...init });
  } catch (cause) {
    // A browser does not report whether a request was sent. That matters only for a publish.
    throw init.body && !matches(NOT_SENT, cause) ? { cause } : unreachable(cause);
  }
  if (response.ok) return response;
  throw await refusal(response, token);
}

/**
 * Calls `onLines` with the complete lines of each chunk of a stream. Throws when the stream ends.
 * @param {Response} response @param {(lines: string[]) => void} onLines
 */
export async function readLines({ body }, onLines) {
  const reader = /** @type {ReadableStream<Uint8Array>} */ (body).getReader(), decoder = new TextDecoder();
  for (let rest = ""; ; ) {
    const { value, done } = await reader.read();
    if (done) throw {};
    const lines = (rest + decoder.decode(value, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    onLines(lines);
  }
}

/** Returns the event stream parameter that shows operators the client's name. Older nodes ignore it. @param {string | undefined} name */
export const nameParameter = (name) => (name ? `&${new URLSearchParams({ _client: name })}` : "");

/** Parses a frame. The end of a topic may have an `id` that only serves to make version 0.1 ignore it. @param {string} text */
export function parseFrame(text) {
  const frame = JSON.parse(text);
  if (frame?.type === "unsubscribed" && frame.end) delete frame.id;
  return frame;
}
