// Validates what the application publishes, and converts it to the fields of a `publish` frame.

import { failure } from "./failure.js";

/** The highest limits that a rule can give a payload, and a frame or the line of a batch. */
const MAX_PAYLOAD = 2 ** 20, MAX_FRAME = 2 ** 21 - 128;
/** What every topic accepts. Only a node knows whether a topic accepts more. */
const DEFAULT_PAYLOAD = 65536, DEFAULT_FRAME = 262144 - 128;
const SHORT_TEXT = 1e4, DATA_MEMBER = ',"data":';

/** The event with which a silent run shows that its writer is alive. */
export const KEEPALIVE = "fanfare.keepalive";

/** Returns whether an item is for the application, which does not get keepalives. @param {any} item */
export const isContent = (item) => item.event !== KEEPALIVE || Boolean(item.end || item.set || item.unset);

/** Printable ASCII is not encoded, because that allocates a buffer. @param {string} text */
export const byteLength = (text) => (/[^ -~]/.test(text) ? new TextEncoder().encode(text) : text).length;

/** Unlike `instanceof`, this works for values of another realm, such as an iframe or Jest. @param {unknown} value */
const kindOf = (value) => Object.prototype.toString.call(value).slice(8, -1);

/** Returns whether the data is published as bytes. @param {unknown} data */
export const isBinary = (data) => ArrayBuffer.isView(data) || /^((Shared)?ArrayBuffer|Blob|File)$/.test(kindOf(data));

/** Returns a random idempotency key. `randomUUID` is the fastest, but pages without HTTPS lack it, and React Native has no `crypto`. */
export function newKey() {
  if (typeof globalThis.crypto?.randomUUID === "function") return crypto.randomUUID().replace(/-/g, "");
  const words = globalThis.crypto?.getRandomValues?.(new Uint32Array(4)) ?? [1, 2, 3, 4].map(() => Math.floor(Math.random() * 2 ** 32));
  return Array.from(words, (word) => word.toString(16).padStart(8, "0")).join("");
}

/** @param {any} data An `ArrayBuffer` or a view of one. */
function base64(data) {
  const bytes = ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data);
  return btoa(bytes.reduce((text, byte) => text + String.fromCharCode(byte), ""));
}

/**
 * A JSON replacer that rejects values which would be serialized as `{}` or as an object with numeric keys.
 * @param {string} _ @param {unknown} value
 */
export function refuseLossy(_, value) {
  if (typeof value === "object" && (isBinary(value) || /^((Weak)?(Map|Set)|Promise)$/.test(kindOf(value)))) {
    throw new TypeError(`convert the ${kindOf(value)} first`);
  }
  return value;
}

/**
 * Copies a message, so that later changes by the application are not published. Throws if no node would accept it. `size` is the
 * size of the frame, and `large` means that the topic needs a rule for it. A `Blob` cannot be read synchronously, so its frame is
 * complete only when `loading` resolves.
 * @param {string} topic @param {any} data @param {import("../types/index.js").Draft} [options]
 * @returns {{ frame: any, size: number, large: boolean, loading?: Promise<unknown> }}
 */
export function toFrame(topic, data, options) {
  // The words of a stream need no copy, and are below every limit even if each character is escaped.
  if (!options && typeof topic === "string" && typeof data === "string" && topic.length + data.length < SHORT_TEXT) {
    const frame = { topic, key: newKey(), data };
    return { frame, size: byteLength(JSON.stringify(frame)) - DATA_MEMBER.length, large: false };
  }
  /** @param {import("./course.js").End} why */
  const refused = (why) => failure({ ...why, topic }, "not_placed");
  const { type, key = newKey(), ...rest } = options ?? {}, binary = isBinary(data), blob = binary && data.byteLength === undefined;
  let json, text;
  try {
    json = binary ? "" : JSON.stringify(data, refuseLossy);
    text = JSON.stringify({ topic, key, ...rest, content_type: type ?? ((blob && data.type) || undefined) }, refuseLossy);
  } catch (cause) {
    throw refused({ code: "invalid_payload", detail: "the message cannot be written as JSON", cause });
  }
  if (json === undefined) throw refused({ code: "invalid_argument", field: "data", detail: "a message needs data: JSON, a string or bytes" });

  const payload = binary ? data.byteLength ?? data.size : byteLength(typeof data === "string" ? data : json);
  if (payload > MAX_PAYLOAD) throw refused({ code: "payload_too_large", detail: `a payload can have at most 64 KiB, or 1 MiB with a rule, and this one has ${payload} bytes` });
  const size = byteLength(text) + (binary ? Math.ceil((payload * 4) / 3) : byteLength(json));
  if (size > MAX_FRAME) throw refused({ code: "payload_too_large", detail: "a message can have at most 2 MiB as JSON, with its tags" });

  const frame = JSON.parse(text), large = payload > DEFAULT_PAYLOAD || size > DEFAULT_FRAME;
  if (blob) return { frame, size, large, loading: (data.arrayBuffer ? data : new Response(data)).arrayBuffer().then((/** @type {ArrayBuffer} */ bytes) => (frame.data_base64 = base64(bytes))) };
  return { frame: Object.assign(frame, binary ? { data_base64: base64(data) } : { data: JSON.parse(json) }), size, large };
}
