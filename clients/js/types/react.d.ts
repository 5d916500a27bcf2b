// Hooks for React 18 or later. Components may mount twice, move and unmount freely, because a topic stays subscribed for a second
// after its last component unmounts. A hook whose topic is refused retries with each new token and resumes from its position.
// After a logout it shows nothing until a node has accepted the topic for the new identity.

import type { ReactElement, ReactNode } from "react";
import type { Ack, Draft, Failure, Fanfare, Gap, Message, Receipts, Status } from "./index.js";
import type { FeedOptions, View } from "./feed.js";
import type { List, JoinOptions } from "./presence.js";
import type { StateView } from "./state.js";

/** Provides the client to all components inside it. Create the client outside of any component. */
export function FanfareProvider(props: { client: Fanfare; children?: ReactNode }): ReactElement;

/** Returns the client of the nearest provider. */
export function useFanfare(): Fanfare;

/**
 * Returns a topic or pattern as a list (see `fanfare-client/feed`). Pass `null` while there is no topic, for example until the user is
 * known. Components with the same topic and `last` share one list, and each has its own option `send`.
 */
export function useTopic<T = any>(topic: string | null | undefined, options?: FeedOptions<T>): View<T>;

/**
 * Returns the values of a topic, and the functions that change them (see `fanfare-client/state`). Pass `null` while there is no
 * topic. Components with the same topic share one store.
 */
export function useTopicState<T = any>(topic: string | null | undefined): StateView<T>;

/**
 * Reduces all messages and gaps of a topic with `fold`, starting from `start`. If the topic's first messages are no longer
 * retained, the first item is a gap. With `from: "earliest"` it starts at the oldest retained message, without that gap.
 *
 * `fold` gets no deleted messages, and no gaps or announcements for them. If the deletion of a message that it has folded is
 * announced, the topic is read and folded again, and the old result is shown until that is done.
 *
 * A pattern is folded from its next message on. It cannot be read again, so `fold` does get the gaps and announcements of deletions.
 *
 * `fold` must not mutate its arguments. `onError` receives the error if the topic is refused, and `undefined` when a later token
 * is accepted or the topic changes, so it can be a state setter.
 */
export function useFold<A, T = any>(
  topic: string | null | undefined,
  fold: (result: A, item: Message<T> | Gap) => A,
  start: A,
  options?: Receipts & { from?: "first" | "earliest"; onError?: (error: Failure | undefined) => void },
): A;

/**
 * Returns the members of a topic (see `fanfare-client/presence`). Pass `null` while there is no topic. With `join`, this client
 * is a member while the component is mounted; `true` joins as the `sub` of the token. Changes of `join.data` are sent.
 *
 * A logout ends the join. It resumes with the next token, but another user does not get the previous user's `member` or `data`.
 */
export function usePresence<D = any>(topic: string | null | undefined, options?: { join?: boolean | JoinOptions<D> }): PresenceView<D>;

export interface PresenceView<D = any> extends List<D> {
  /** `failed`: the list was refused. */
  state: "loading" | "live" | "failed";
  /** Why the list, the join or its newest `data` was refused. */
  error?: Failure;
}

/** Returns the client's `publish` function. */
export function usePublish(): (topic: string, data: unknown, options?: Draft) => Promise<Ack>;

/** Returns the client's status. A connection problem shows only after 3 s, because most are resolved sooner. */
export function useStatus(): Status;
