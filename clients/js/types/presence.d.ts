// Who is here (docs/presence.md). To join and to look are separate: who only follows the members is not one of them.

import type { Fanfare, Message } from "./index.js";

/**
 * Makes this client a member of a topic, until `leave()` or the client's `close()`. It joins again after each reconnect,
 * and nobody sees it leave if it is back within 15 s. Several joins of one topic are one member, who leaves with the last.
 */
export function join<D = any>(client: Fanfare, topic: string, me?: Me<D>): Membership<D>;

/** Calls `on` with who is in a topic: once the list is there, and after each change. */
export function members<D = any>(client: Fanfare, topic: string, on: (here: Here<D>) => unknown): Following;

/** Asks once who is in a topic. */
export function who<D = any>(client: Fanfare, topic: string, query?: Query): Promise<Answer<D>>;

/** What `members` does, as a handler for the messages of `$members.TOPIC`: for `fanfare-client/poll`. */
export function foldMembers<D = any>(on: (here: Here<D>) => unknown): (message: Message) => unknown;

export interface Me<D = any> {
  /** The id, on an open node or with an API key. With a token it is its `sub`. Without an id this is a guest. */
  member?: string | number;
  /** Only be counted. */
  guest?: boolean;
  /** What others see beside the id: JSON of up to 1 KiB. */
  data?: D;
}

export interface Membership<D = any> {
  /** Resolves once a node has answered. */
  ready: Promise<void>;
  /** Resolves after `leave()`, and rejects if the join is refused. The code is `unsupported` if the cluster has no presence. */
  done: Promise<void>;
  /**
   * Changes `data`. Call it as often as you like: only the newest is sent, in the long run twice a second. Resolves once a
   * node has this or newer data. If it is refused it rejects, and the member stays with the data of before.
   */
  update(data: D): Promise<void>;
  /** Others see it at once if the connection is a WebSocket, and else after 15 s. */
  leave(): void;
}

export interface Following {
  /** Resolves once `on` has had the first list. */
  ready: Promise<void>;
  /** Resolves after `close()`, and rejects if the topic is refused. */
  done: Promise<void>;
  close(): void;
}

export interface Member<D = any> {
  id: string;
  data?: D;
}

export interface List<D = any> {
  /** In the order in which they became known here. A member stays the same object until its `data` changes. */
  members: Member<D>[];
  /** Members and guests. */
  count: number;
  guests: number;
  /** A new leader is finding out who is here. For up to 15 s nobody is removed, and `count` and `guests` stand still. */
  settling: boolean;
  /** There are too many: `members` is a sample, and `count` says how many there are. */
  partial: boolean;
}

/** The list, and how it differs from the one before. Nobody is `joined` or `left` in the first list, or in a sample. */
export interface Here<D = any> extends List<D> {
  joined: Member<D>[];
  /** Those whose `data` has changed. */
  updated: Member<D>[];
  /** With the `data` that they had. */
  left: Member<D>[];
}

export interface Query {
  /** How many members, 0 to 1,000. Default: 100. */
  limit?: number;
  /** The last id of the page before. */
  after?: string;
  /** Up to 100 ids: which of these are here. */
  members?: string[];
}

export interface Answer<D = any> {
  topic: string;
  members: Member<D>[];
  /** There is another page. */
  more: boolean;
  /** Members and guests. Both numbers are missing while the list is settling. */
  count?: number;
  guests?: number;
  settling?: boolean;
  partial?: boolean;
}
