// A topic as a list for a user interface: the latest messages, older ones on request, an unread count, and optimistic sending.

import type { Draft, EndReason, Failure, Fanfare, Gap, Message, Page, Position, Receipts } from "./index.js";

/**
 * Creates a feed for a topic. The feed is subscribed while it has a listener.
 *
 * The feed of a pattern lists new messages of all matching topics as they arrive, up to `maxRows`. It loads no older ones,
 * `unread` counts its rows, and `send` throws.
 */
export function feed<T = any>(client: Fanfare, topic: string, options?: FeedOptions<T>): Feed<T>;

export interface FeedOptions<T = any> extends Receipts {
  /** The number of messages to load at first, and with each call of `older()`. Default: 50. */
  last?: number;
  /** The maximum number of rows. Beyond it, the oldest rows are dropped, and `older()` loads no more. Default: 1,000. */
  maxRows?: number;
  /** @deprecated Use `maxRows`, which takes precedence. */
  most?: number;
  /** A result of `page()`, for example from server-side rendering. The feed starts with it and continues after it. */
  initial?: Page<T>;
  /** Replaces `publish`, so that messages go through your backend. */
  send?: Send<T>;
}

/**
 * Hands a message to your backend, which publishes it with `draft.key`, the tag `echo` of `draft.tags`, and the user as `author`.
 * The backend must copy nothing else from `draft`, because the user controls it.
 *
 * It may resolve with the ack. Otherwise the row is `sending` until the message arrives. If it rejects, the row is `failed`, or
 * `unknown` if the error has that `outcome`, and `retry()` repeats the same key.
 */
export type Send<T = any> = (data: T, draft: Draft & { key: string; tags: { echo: string } }) => unknown;

/** A feed is also a Svelte store. */
export interface Feed<T = any> {
  /** Returns the current view, which stays the same object until something changes. */
  get(): View<T>;
  /** Calls `fn` now and after every change, until the returned function is called. */
  subscribe(fn: (view: View<T>) => void): () => void;
}

export interface View<T = any> {
  /**
   * The rows in topic order. Messages that have not been acknowledged yet come last. A deleted message has no row, and an
   * announced deletion removes its row. A gap `data_loss` removes the rows that are lost, and gives the others their new positions.
   */
  rows: Row<T>[];
  /** The data of the last message, even while that message is being sent. */
  latest?: T;
  /** The topic's last known position. */
  head?: Position;
  /**
   * In the state `refused`, the feed retries with each new token and resumes from its position. A logout removes the rows of a
   * private topic.
   */
  state: "loading" | "live" | "refused";
  /** Why the topic was refused, or why older messages could not be loaded. The code is `closed` once the client is. */
  why?: Failure;
  /** Why the topic has ended, once the feed has all of its messages. */
  end?: EndReason;
  /**
   * Returns the number of messages after `seen`, loaded or not, without the deletions that the feed has seen. Without `seen`, it
   * returns the number of loaded messages. If `seen` is from before a repair or a restore, the feed asks a node about it, and
   * the next view has the right count.
   */
  unread(seen?: Position): number;
  /** Whether `older()` can load more messages. */
  more: boolean;
  /** Loads older messages. It never rejects: an error appears in `why`. */
  older(): Promise<void>;
  /** Shows a message immediately and publishes it. The row's `state` reports the outcome. `undefined` sends nothing. */
  send(data: T | undefined, options?: Draft): void;
}

/** A message or a gap. `id` never changes, so it is a good key for elements. */
export type Row<T = any> = { id: string } & (
  | (Gap & { state?: undefined; why?: undefined; retry?: undefined; discard?: undefined })
  | (Message<T> & { state: "sent"; why?: undefined; retry?: undefined; discard?: undefined })
  | (Omit<Message<T>, "position"> & { position?: undefined; state: "sending"; why?: undefined; retry?: undefined; discard?: undefined })
  /** `failed`: the message was not published. `unknown`: it may have been, so `retry` can publish it twice. */
  | (Omit<Message<T>, "position"> & { position?: undefined; state: "failed" | "unknown"; why: Failure; retry(): void; discard(): void })
);
