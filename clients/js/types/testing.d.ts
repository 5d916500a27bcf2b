// A node in memory, for the tests of your application. It has real positions, keys and gaps, and no network.

import type { Message, Options, Position } from "./index.js";
import type { Me, Member } from "./presence.js";
import type { Rights } from "./token.js";

/**
 * Makes a node for `connect("http://fake", server.options)`. All clients with the same options share it.
 * `keep`: how many messages of a topic it retains (default: 1,000, as a real node).
 * `auth`: enforce the rights in tokens from `grant`; `anonymous` has the rights of a client without a token. Signatures and
 * expiry are not checked, and a token without rights allows everything. Without `auth`, everything is allowed.
 */
export function fakeServer(options?: { keep?: number; auth?: { anonymous?: Rights } }): FakeServer;

export interface FakeServer {
  /** What `connect` needs to reach this node instead of a real one. */
  readonly options: Required<Pick<Options, "WebSocket" | "fetch">>;
  /** Publishes as your backend would. Returns the message as subscribers receive it. */
  publish<T>(topic: string, data: T, draft?: { event?: string; tags?: Record<string, string>; type?: string; key?: string; by?: string }): Sent<T>;
  /** The messages that a topic retains, whoever published them. */
  messages<T = any>(topic: string): Sent<T>[];
  /** Somebody else joins a topic. Each change of members is sent at once, and lists are never settling or partial. */
  join<D = any>(topic: string, me?: Me<D>): { update(data: D): void; leave(): void };
  /** Who is in a topic, by id. */
  members<D = any>(topic: string): { count: number; guests: number; members: Member<D>[] };
  /** Removes the members whose connections have ended, without waiting for the 15 s of their grace. */
  expire(): void;
  /** Keeps back what the node says until `release()`: everything, or only the acks or the messages. */
  hold(what?: "acks" | "items"): void;
  release(): void;
  /** Breaks all connections. Clients can come back at once. */
  cut(): void;
  /** Lets all open connections fall silent, as a network does that disappears. New ones work. */
  stall(): void;
  /** Breaks all connections, and no new one succeeds until `start()`. */
  stop(): void;
  start(): void;
  /** Drops messages as retention does: all of the topic, or those up to a position. Who missed them receives a gap. */
  trim(topic: string, upTo?: Position): void;
  /**
   * Refuses the next request with a code of the protocol, such as `forbidden`.
   * `of`: only a request of this kind (default: `publish`). `times`: so many of them (default: 1).
   */
  refuse(code: string, what?: { of?: "publish" | "subscribe" | "join" | "connect"; topic?: string; times?: number }): void;
  /**
   * Resolves once nothing is on its way: all clients that were cut are back, every request is answered, and every
   * message was received. Rejects after 5 s. Does not wait while the node is stopped.
   */
  settled(): Promise<void>;
}

/** A message on the node. `by`: whose token published it. */
export type Sent<T = any> = Omit<Message<T>, "backlog"> & { by?: string };
