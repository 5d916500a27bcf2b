// What `fanfare-client` offers. These types are the reference; the sources are checked against them.

/**
 * Makes a client. It connects when it is first needed. Without a URL it uses the host of the page, and a URL such as
 * `"/push"` is relative to the page.
 */
export function connect(url?: string | string[], options?: Options): Fanfare;

/**
 * Gets a token: at first, before it expires (`"expiring"`, also for `refreshToken()`), and after a node has refused the token
 * or a topic. `topics` lists the topics that the client uses, so that your server can grant them.
 * Return `""` for an anonymous client, or `null` to end the client with `signed_out`. A token for another user ends it with
 * `user_changed`. If the function throws or takes more than 15 s, the status shows `token_failed` and it is called again.
 */
export type TokenFunction = (why: "first" | "expiring" | "refused", wanted: { topics: string[] }) => string | null | Promise<string | null>;

export interface Options {
  /** A token, or a function that gets one. */
  token?: string | TokenFunction;
  /** The transports to use, best first. Default: all. */
  transports?: ("ws" | "sse" | "poll")[];
  /** The timeout of a call while no node accepts it, in milliseconds. It includes the wait for a token. Default: 30,000. */
  patience?: number;
  /** Milliseconds of silence after which a node sends a heartbeat. Default: 15,000. */
  heartbeat?: number;
  /** What operators see of this client. */
  name?: string;
  WebSocket?: new (url: string, protocols?: string) => any;
  fetch?: typeof fetch;
  /** Puts something between the client and its connections, such as `tabs(user)` of `fanfare-client/tabs`. */
  share?: (open: Open) => Open;
}

/** Opens a connection: it takes and gives the frames of the protocol's WebSocket, whatever the transport is. */
export type Open = (to: {
  /** The node's address, without `/v1/…`. */
  url: string;
  /** All addresses of the client. */
  urls: string[];
  /** The `sub` of the token, `""` if anonymous, `undefined` for a credential that is not a JWT. A login or logout opens a new connection. */
  user?: string;
  /** The transport. `post`: it only publishes. */
  via: "ws" | "sse" | "poll" | "post";
  heartbeat: number;
  /** The client's `name`. */
  name?: string;
  fetch: typeof fetch;
  WebSocket: any;
  onFrame(frame: any): void;
  /** Called once, unless `close` was called before. */
  onEnd(why: { code?: string; [member: string]: any }): void;
}) => Wire;

export interface Wire {
  /** Keep the frame of a `subscribe` and read its `from` again to resume: it is always the position reached. */
  send(frame: any): void;
  close(): void;
  /** True if it takes `join` and `leave` on every transport. Else joins over HTTP get requests of their own. */
  joins?: boolean;
}

/** Who is here: `join`, `members` and `who` of `fanfare-client/presence` take this client. */
export interface Fanfare {
  /** Calls `on` for each message of a topic, one at a time. */
  subscribe<T = any>(topic: string, on: (message: Message<T>) => unknown, options?: Start & { gap?(gap: Gap): unknown }): Subscription;
  /** The messages and gaps of a topic, for `for await`. Subscribes when called; leaving the loop unsubscribes. */
  items<T = any>(topic: string, options?: Start): AsyncIterableIterator<Message<T> | Gap>;
  /**
   * Publishes a message: JSON, a string, or bytes (`Uint8Array`, `ArrayBuffer`, any view of one, `Blob`). Resolves when it is
   * saved. If it times out or finds no room, the messages queued behind it in its topic fail with `earlier_failed`.
   */
  publish(topic: string, data: unknown, options?: Draft): Promise<Ack>;
  /**
   * Publishes any number of messages to any topics, waiting for room as needed. Resolves with the acks in order. If a message
   * fails, it rejects with the code `some_failed`, and `results` has the ack or error of each message.
   */
  publishMany(messages: Iterable<Outgoing> | AsyncIterable<Outgoing>): Promise<Ack[]>;
  /** A writer for messages that belong together, such as the words of a response: the last one is sent only if all others were saved. */
  stream(topic: string): Writer;
  /** Reads messages that exist: the last ones, or those before a position. */
  page<T = any>(topic: string, options?: { last?: number; before?: Position; atLeast?: Position }): Promise<Page<T>>;
  readonly status: Status;
  /** Calls `fn` now and whenever the status changes, until the returned function is called. */
  watch(fn: (status: Status) => void): () => void;
  /**
   * Calls the token function now, and resolves when the connection uses the new token. Call it when the user's permissions
   * have changed, and after a login or logout. With a fixed token it does nothing.
   */
  refreshToken(): Promise<void>;
  /** Connects now, repeats a pending call of the token function, and tries WebSocket again too. For a button. */
  retry(): void;
  /** Ends the client after the last ack, within 5 s. Then messages in flight fail with `unknown`, unsent ones with `closed`. */
  close(): Promise<void>;
  /**
   * @internal For the hooks and feeds. Names a refused topic in calls of the token function, and calls `retry` once, when a
   * new token is in use. A subscription or join that `retry` starts synchronously does not ask for yet another token if it is
   * refused. The result cancels the wait.
   */
  _onNewToken(topic: string, retry: () => void): () => void;
  /** @internal For the hooks and feeds. Calls `fn` at each logout, before waiting publishes fail. The result ends that. */
  _onSignOut(fn: () => void): () => void;
  /** @internal For the hooks. The token's `sub`: `""` if anonymous, `undefined` without a token yet or if it is not a JWT. */
  _user(): string | undefined;
}

/** A message for `publishMany`. */
export interface Outgoing extends Draft {
  topic: string;
  data: unknown;
}

/** After any failure nothing more is sent, and `write` and `end` reject with that failure. */
export interface Writer {
  /** Queues a message. It waits for room, but not for the ack. */
  write(data: unknown, options?: Draft): Promise<void>;
  /** Waits for the acks of all messages, and then publishes `data` as the last one, if it is given. Resolves with the last ack. */
  end(data?: unknown, options?: Draft): Promise<Ack | undefined>;
}

export interface Start {
  /**
   * Where to begin. `first` is the topic's first message, or a gap if that is gone; `earliest` is the oldest one retained.
   * A function is called first, and again after every gap: load your data in it. Default: `latest`.
   */
  from?: "latest" | "earliest" | "first" | `last:${number}` | Position | (() => Promise<Position>);
  /** A name under which the position last processed is stored, for each topic. A stored position wins over `from`. */
  keep?: string;
  /** Where `keep` stores. Default: `localStorage`. Required outside a page. */
  store?: { getItem(key: string): unknown; setItem(key: string, value: string): unknown };
}

export interface Subscription {
  /** Resolves once a node has answered: what is published from then on is delivered. */
  ready: Promise<void>;
  /** Resolves after `close()`, and rejects if the topic is refused. */
  done: Promise<void>;
  /** Where it began, once it is ready: everything after this position is delivered. */
  start?: Position;
  /** The topic's last position, as far as it is known. */
  head?: Position;
  close(): void;
}

export interface Message<T = any> {
  type: "message";
  topic: string;
  position: Position;
  time: string;
  event?: string;
  tags?: Record<string, string>;
  /** Who published it: the `sub` of their token, if they had one. */
  by?: string;
  content_type: string;
  /** JSON, a string or a `Uint8Array`. */
  data: T;
  /** True for what existed when the subscription began: no sound for it. */
  backlog: boolean;
}

/** Takes the place of messages that are left out: all after `from`, up to and including `to`. */
export interface Gap {
  type: "gap";
  topic: string;
  reason: string;
  by?: string;
  from: Position;
  to: Position;
  missed: number | null;
  data?: undefined;
  event?: undefined;
}

export interface Draft {
  /** Makes repeating harmless: a message with the same key is placed once. Default: a random one. */
  key?: string;
  event?: string;
  tags?: Record<string, string>;
  /** The content type. Default: by the data. */
  type?: string;
  /** Publish only if the topic's last position is exactly this. */
  expect?: Position;
  /** `none`: resolve when a node has it, before it is saved. */
  ack?: "none";
}

export interface Ack {
  topic: string;
  position?: Position;
  reached: "durable" | "ephemeral" | "none";
  duplicate: boolean;
}

export interface Page<T = any> {
  items: (Message<T> | Gap)[];
  head: Position;
  /** Older ones exist. */
  more: boolean;
}

export type Status = { since: number } & (
  | { state: "idle" | "checking" }
  | { state: "live"; via: "ws" | "sse" | "poll"; node?: string; /** The token could not be renewed. */ why?: Failure }
  | { state: "connecting"; attempt: number; next?: number; why?: Failure }
  | { state: "closed"; why?: Failure }
);

/** Epoch and offset: `"7-42"`. */
export type Position = string & {};

/** Whether `a` is later than `b`. */
export function above(a: Position, b: Position): boolean;

/** How many messages lie between two positions; `null` if their epochs differ. */
export function distance(from: Position, to: Position): number | null;

export class Failure extends Error {
  /**
   * A node's error code, `http_STATUS` from a proxy, or one of the library's: `unreachable`, `cut`, `outcome_unknown`,
   * `too_many`, `earlier_failed`, `some_failed`, `token_failed`, `user_changed`, `signed_out`, `closed`, `unsupported`,
   * `bad_response`, `internal`.
   */
  code: string;
  /** Of a message: `not_placed` (sending it again is safe) or `unknown` (it may have been sent). Else `none`. */
  outcome: "not_placed" | "unknown" | "none";
  field?: string;
  topic?: string;
  head?: Position;
  /** The error of the platform or the token function, or the earlier failure. */
  cause?: unknown;
  /** Of `some_failed`: the ack or error of each message, in order. */
  results?: (Ack | Failure)[];
}
