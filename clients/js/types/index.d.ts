// What `fanfare-client` offers. These types are the reference; the sources are checked against them.

/** Makes a client. It connects when it is first needed. Without a URL it uses the host of the page. */
export function connect(url?: string | string[], options?: Options): Fanfare;

export interface Options {
  /** A token, or a function that gets one: at first, before it expires, and after a refusal. `null`: signed out. */
  token?: string | ((why: "first" | "expiring" | "refused") => string | null | Promise<string | null>);
  /** The transports to use, best first. Default: all. */
  transports?: ("ws" | "sse" | "poll")[];
  /** How long a message that no node took waits, in milliseconds. Default: 30,000. */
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
  /** Of the node, without a path. */
  url: string;
  /** The transport. `post`: it only publishes. */
  via: "ws" | "sse" | "poll" | "post";
  heartbeat: number;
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
  /** Publishes a message. Resolves when it is saved. */
  publish(topic: string, data: unknown, options?: Draft): Promise<Ack>;
  /** Reads messages that exist: the last ones, or those before a position. */
  page<T = any>(topic: string, options?: { last?: number; before?: Position; atLeast?: Position }): Promise<Page<T>>;
  readonly status: Status;
  /** Calls `fn` now and whenever the status changes, until the returned function is called. */
  watch(fn: (status: Status) => void): () => void;
  /** Connects now, and tries WebSocket again too. For a button. */
  retry(): void;
  /** Ends the client after the last ack, within 5 s. Then messages in flight fail with `unknown`, unsent ones with `closed`. */
  close(): Promise<void>;
}

export interface Start {
  /** Where to begin. A function is asked first, and again after every gap: load your data in it. Default: `latest`. */
  from?: "latest" | "earliest" | `last:${number}` | Position | (() => Promise<Position>);
  /** A name under which the position last processed is stored. A stored position wins over `from`. */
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
  | { state: "live"; via: "ws" | "sse" | "poll"; node?: string }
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
  code: string;
  /** Of a message: `not_placed` (sending it again is safe) or `unknown` (it may have been sent). Else `none`. */
  outcome: "not_placed" | "unknown" | "none";
  field?: string;
  topic?: string;
  head?: Position;
}
