// A topic as a list for a screen: the last messages, older ones on request, an unread count, and sending without waiting.

import type { Draft, Failure, Fanfare, Gap, Message, Page, Position } from "./index.js";

/** Makes a list of a topic. It subscribes while somebody listens to it. */
export function feed<T = any>(client: Fanfare, topic: string, options?: FeedOptions<T>): Feed<T>;

export interface FeedOptions<T = any> {
  /** How many messages to begin with, and how many `older()` adds. Default: 50. */
  last?: number;
  /** Most rows. Beyond that the oldest leave. Default: 1,000. */
  most?: number;
  /** What `page()` gave, for example on a server: the list begins with it and continues after it. */
  initial?: Page<T>;
}

/** Also a Svelte store. */
export interface Feed<T = any> {
  /** The present view: the same object until something changes. */
  get(): View<T>;
  /** Calls `fn` now and after every change, until the returned function is called. */
  subscribe(fn: (view: View<T>) => void): () => void;
}

export interface View<T = any> {
  /** In the order of the topic. What is not sent yet comes last. */
  rows: Row<T>[];
  /** The data of the last message, also while it is being sent. */
  latest?: T;
  /** The topic's last position, as far as it is known. */
  head?: Position;
  /** `refused`: the list tries again with each new token, and continues where it was. A logout removes the rows of a private topic. */
  state: "loading" | "live" | "refused";
  /** Why the topic was refused, or why older messages could not be loaded. */
  why?: Failure;
  /** How many messages came after a position, those not loaded too. Without one: how many are loaded. */
  unread(seen?: Position): number;
  /** Whether `older()` can add some. */
  more: boolean;
  /** Loads older messages. Never rejects: see `why`. */
  older(): Promise<void>;
  /** Shows a message at once and sends it. Its row says what became of it. `undefined` sends nothing. */
  send(data: T | undefined, options?: Draft): void;
}

/** A message or a gap. `id` never changes, so it is a good key for elements. */
export type Row<T = any> = { id: string } & (
  | (Gap & { state?: undefined; why?: undefined; retry?: undefined; discard?: undefined })
  | (Message<T> & { state: "sent"; why?: undefined; retry?: undefined; discard?: undefined })
  | (Omit<Message<T>, "position"> & { position?: undefined; state: "sending"; why?: undefined; retry?: undefined; discard?: undefined })
  /** `failed`: it was not sent. `unknown`: it may have been, and then `retry` can send it twice. */
  | (Omit<Message<T>, "position"> & { position?: undefined; state: "failed" | "unknown"; why: Failure; retry(): void; discard(): void })
);
