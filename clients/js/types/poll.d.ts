// Short polling for public pages behind a CDN. All visitors request the same URLs, so a cache serves most requests.
// For everything else, use `connect`.

import type { EndReason, Failure, Gap, Message } from "./index.js";

/**
 * Calls `on` for the latest messages of a topic and for each new one. Returns a function that stops polling.
 * `url` is the address of the nodes, such as `https://push.example`; `""` is the host of the page.
 */
export function poll<T = any>(url: string, topic: string, on: (message: Message<T>) => unknown, options?: PollOptions): () => void;

export interface PollOptions {
  /** The interval between requests, in milliseconds. It doubles while requests fail, up to a minute. Default: 5,000. */
  every?: number;
  /** The number of messages to load at first, up to 1,000. Default: 20. */
  last?: number;
  /**
   * Makes each poll also join the topic, or `T` if the topic is `$members.T`. This needs a member id, and the responses are not
   * cached. After the last poll the member stays for `every` plus 70 s, so `every` must not exceed 200,000.
   */
  join?: { member?: string; data?: unknown };
  gap?(gap: Gap): unknown;
  /** Called after the last message of a topic that has ended. Polling has then stopped. */
  end?(reason: EndReason): unknown;
  /** Called when the topic was refused and polling has stopped. Default: `console.error`. */
  refused?(why: Failure): unknown;
  fetch?: typeof fetch;
}
