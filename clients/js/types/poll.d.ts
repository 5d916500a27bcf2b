// Short polls, for public boards behind a CDN: all visitors ask for the same URLs, so a cache answers most of them.
// For everything else use `connect`.

import type { Failure, Gap, Message } from "./index.js";

/**
 * Calls `on` for the last messages of a topic and for each that follows. Returns a function that ends it.
 * `url`: where the nodes are, such as `https://push.example`; `""` is the host of the page.
 */
export function poll<T = any>(url: string, topic: string, on: (message: Message<T>) => unknown, options?: PollOptions): () => void;

export interface PollOptions {
  /** Milliseconds between two requests. Default: 5,000. While nodes fail it doubles, up to a minute. */
  every?: number;
  /** How many messages to begin with, up to 1,000. Default: 20. */
  last?: number;
  /**
   * Each poll also joins the topic, or `T` if the topic is `$members.T`. It needs an id, and no cache stores the answers.
   * After the last poll the member stays for 70 s more than `every`, which must not be above 200,000.
   */
  join?: { member?: string; data?: unknown };
  gap?(gap: Gap): unknown;
  /** The topic was refused, and polling has ended. Default: `console.error`. */
  refused?(why: Failure): unknown;
  fetch?: typeof fetch;
}
