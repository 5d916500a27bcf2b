// Topics in React, 18 or later. Components may mount twice, move and unmount as they like: a topic stays subscribed for a
// second after its last component left. A hook that is refused tries again with each new token, and continues from its
// position. After a logout it shows nothing until a node has accepted the topic for the new identity.

import type { ReactElement, ReactNode } from "react";
import type { Ack, Draft, Failure, Fanfare, Gap, Message, Status } from "./index.js";
import type { FeedOptions, View } from "./feed.js";
import type { List, Me } from "./presence.js";

/** Gives all components inside it the client. Make the client outside of any component. */
export function FanfareProvider(props: { client: Fanfare; children?: ReactNode }): ReactElement;

/** The client of the nearest provider. */
export function useFanfare(): Fanfare;

/**
 * A topic as a list (see `fanfare-client/feed`). `null`: none yet, for example until the user is known.
 * Components with the same topic and `last` share one list.
 */
export function useTopic<T = any>(topic: string | null | undefined, options?: FeedOptions<T>): View<T>;

/**
 * What `fold` makes of all messages and gaps of a topic, beginning with `start`. If the topic's first messages are gone, the
 * first item is a gap. With `from: "earliest"` it begins with the oldest message retained, without that gap.
 * `fold` must not change what it is given. `onError` gets the error if the topic is refused, and `undefined` when a later token
 * is accepted, so it can be the setter of a state.
 */
export function useFold<A, T = any>(
  topic: string | null | undefined,
  fold: (result: A, item: Message<T> | Gap) => A,
  start: A,
  options?: { from?: "first" | "earliest"; onError?: (error: Failure | undefined) => void },
): A;

/**
 * Who is in a topic (see `fanfare-client/presence`). With `join` this client is too, while the component is mounted:
 * `true` joins as the `sub` of the token. A change of `join.data` is sent. `null`: no topic yet.
 * A logout ends the join. It resumes with the next token, but another user does not get the previous user's `member` or `data`.
 */
export function usePresence<D = any>(topic: string | null | undefined, options?: { join?: boolean | Me<D> }): PresenceView<D>;

export interface PresenceView<D = any> extends List<D> {
  /** `failed`: the list was refused. */
  state: "loading" | "live" | "failed";
  /** Why the list, the join or its newest `data` was refused. */
  error?: Failure;
}

/** The client's `publish`. */
export function usePublish(): (topic: string, data: unknown, options?: Draft) => Promise<Ack>;

/** The client's status, but trouble only once it has lasted 3 s: most is over sooner. */
export function useStatus(): Status;
