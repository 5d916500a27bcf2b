"use client";
// Topics in React. Rendering only reads: what connects, subscribes or is shared begins in effects, so nothing happens on
// a server, and what is rendered and thrown away leaves nothing behind.

import { createContext, createElement, useCallback, useContext, useEffect, useInsertionEffect, useMemo, useRef, useSyncExternalStore } from "react";
import { feed, gathered, later } from "./feed.js";
import { join, members } from "./presence.js";

/** @typedef {import("../types/index.js").Fanfare} Fanfare */
/** @typedef {import("../types/index.js").Status} Status */
/** @typedef {import("../types/feed.js").Feed} Feed */
/** @typedef {import("../types/feed.js").View} View */

/** How long trouble lasts before it shows, and how long a topic stays subscribed that no component uses. */
const PATIENCE = 3000;
const LINGER = 1000;

const Client = createContext(/** @type {Fanfare | null} */ (null));

/** @type {typeof import("../types/react.js").FanfareProvider} */
export const FanfareProvider = ({ client, children }) => createElement(Client.Provider, { value: client }, children);

/** @type {typeof import("../types/react.js").useFanfare} */
export function useFanfare() {
  const client = useContext(Client);
  if (!client) throw new Error("there is no client here: put <FanfareProvider client={client}> around the app");
  return client;
}

/** The lists that components use now, of each client. @type {WeakMap<Fanfare, Map<string, { list: Feed, users: number }>>} */
const shared = new WeakMap();

/** @type {View} */
const NOTHING = {
  rows: [],
  state: "loading",
  more: false,
  unread: () => 0,
  older: async () => {},
  send: () => {
    throw new Error("there is no topic to send to yet");
  },
};

/** A store for one component. @param {Fanfare} client @param {string} topic @param {import("../types/feed.js").FeedOptions} [options] */
function listOf(client, topic, options) {
  const lists = shared.get(client) ?? new Map();
  shared.set(client, lists);
  const name = `${options?.last ?? ""} ${options?.most ?? ""} ${topic}`;
  const fresh = feed(client, topic, options);
  const start = fresh.get();
  /** @type {Feed} */
  let list = lists.get(name)?.list ?? fresh;
  return {
    get: () => list.get(),
    /** What the server rendered, too. */
    start: () => start,
    /** @param {() => void} fn */
    subscribe(fn) {
      const one = lists.get(name) ?? { list, users: 0 };
      lists.set(name, one);
      list = one.list;
      one.users += 1;
      const leave = list.subscribe(fn);
      return () => {
        leave();
        one.users -= 1;
        later(() => one.users || (lists.get(name) === one && lists.delete(name)), LINGER);
      };
    },
  };
}

const none = { get: () => NOTHING, start: () => NOTHING, subscribe: () => () => {} };

/** @type {typeof import("../types/react.js").useTopic} */
export function useTopic(topic, options) {
  const client = useFanfare();
  // A new `initial` is only another way to say the same.
  const list = useMemo(() => (topic ? listOf(client, topic, options) : none), [client, topic, options?.last, options?.most]);
  return useSyncExternalStore(list.subscribe, list.get, list.start);
}

/** @param {Fanfare} client @param {string} topic @param {{ current: (result: any, item: any) => any }} fold @param {any} start */
function resultOf(client, topic, fold, start) {
  let result = start;
  /** @type {import("../types/index.js").Subscription | undefined} */
  let subscription;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let closing;
  /** @type {import("../types/index.js").Position | undefined} */
  let received;
  /** @type {() => void} */
  let changed = () => {};
  const take = (/** @type {import("../types/index.js").Message | import("../types/index.js").Gap} */ item) => {
    received = item.type === "gap" ? item.to : item.position;
    result = fold.current(result, item);
    changed();
  };
  return {
    get: () => result,
    start: () => start,
    /** @param {() => void} fn */
    subscribe(fn) {
      clearTimeout(closing);
      changed = gathered(fn);
      subscription ??= client.subscribe(topic, take, { from: received ?? "earliest", gap: take });
      subscription.done.catch(() => (subscription = undefined));
      return () => {
        changed = () => {};
        closing = later(() => {
          subscription?.close();
          subscription = undefined;
        }, LINGER);
      };
    },
  };
}

/** @type {typeof import("../types/react.js").useFold} */
export function useFold(topic, fold, start) {
  const client = useFanfare();
  // The newest function is used, and never a reason to subscribe again.
  const newest = useRef(fold);
  useInsertionEffect(() => void (newest.current = fold));
  const result = useMemo(() => (topic ? resultOf(client, topic, newest, start) : { ...none, get: () => start, start: () => start }), [client, topic]);
  return useSyncExternalStore(result.subscribe, result.get, result.start);
}

/** @type {import("../types/react.js").PresenceView} */
const NOBODY = { members: [], count: 0, guests: 0, settling: false, partial: false, state: "loading" };

/** @param {Fanfare} client @param {string | null | undefined} topic */
function membersOf(client, topic) {
  let view = NOBODY, changed = () => {};
  /** @type {import("../types/presence.js").Following | undefined} */
  let following;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let closing;
  /** @param {Partial<typeof view>} news */
  const show = (news) => {
    view = { ...view, ...news };
    changed();
  };
  return {
    get: () => view,
    show,
    /** @param {() => void} fn */
    subscribe(fn) {
      clearTimeout(closing);
      changed = gathered(fn);
      if (topic && !following) {
        following = members(client, topic, ({ joined, updated, left, ...list }) => show({ ...list, state: "live" }));
        following.done.catch((error) => show({ state: "failed", error }));
      }
      return () => {
        changed = () => {};
        closing = later(() => {
          following?.close();
          following = undefined;
        }, LINGER);
      };
    },
  };
}

/** Joins whose component is gone, of each client. @type {WeakMap<Fanfare, Set<{ topic: string, who: string, leave(): void }>>} */
const lingering = new WeakMap();

/** @type {typeof import("../types/react.js").usePresence} */
export function usePresence(topic, { join: me = false } = {}) {
  const client = useFanfare();
  const list = useMemo(() => membersOf(client, topic), [client, topic]);
  const { member, guest, data } = typeof me === "object" ? me : /** @type {import("../types/presence.js").Me} */ ({});
  const who = me ? JSON.stringify([member, Boolean(guest)]) : "";
  /** The join, and the data that it has been given. */
  const mine = useRef(/** @type {{ handle: import("../types/presence.js").Membership, text?: string } | undefined} */ (undefined));
  // A new object with the same content is no news.
  const text = JSON.stringify(data);

  useEffect(() => {
    if (!topic || !who) return;
    const gone = lingering.get(client) ?? new Set();
    lingering.set(client, gone);
    // A connection is in a topic as one member only.
    for (const old of gone) if (old.topic === topic && old.who !== who) old.leave();
    const handle = join(client, topic, { member, guest, data });
    mine.current = { handle, text };
    handle.done.catch((error) => mine.current?.handle === handle && list.show({ error }));
    if (list.get().error && list.get().state !== "failed") list.show({ error: undefined });
    return () => {
      mine.current = undefined;
      const old = { topic, who, leave: () => (gone.delete(old), handle.leave()) };
      gone.add(old);
      later(old.leave, LINGER);
    };
  }, [list, who]);

  useEffect(() => {
    const now = mine.current;
    if (!now || now.text === text || text === undefined) return;
    now.text = text;
    now.handle.update(data).then(() => list.get().state === "failed" || list.show({ error: undefined }), (error) => list.show({ error }));
  }, [text]);

  return useSyncExternalStore(list.subscribe, list.get, () => NOBODY);
}

/** @type {typeof import("../types/react.js").usePublish} */
export function usePublish() {
  const client = useFanfare();
  return useCallback((topic, data, options) => client.publish(topic, data, options), [client]);
}

/** @type {Status} */
const IDLE = { state: "idle", since: 0 };

/** @param {Fanfare} client */
function calmStatus(client) {
  let shown = IDLE;
  return {
    get: () => shown,
    /** @param {() => void} fn */
    subscribe(fn) {
      /** @type {ReturnType<typeof setTimeout> | undefined} */
      let timer;
      const show = () => {
        timer = undefined;
        shown = client.status;
        fn();
      };
      const stop = client.watch(({ state }) => {
        const trouble = state === "connecting" || state === "checking";
        if (trouble && !["connecting", "checking"].includes(shown.state)) {
          timer ??= later(show, PATIENCE);
          return;
        }
        clearTimeout(timer);
        show();
      });
      return () => {
        clearTimeout(timer);
        stop();
      };
    },
  };
}

/** @type {typeof import("../types/react.js").useStatus} */
export function useStatus() {
  const client = useFanfare();
  const status = useMemo(() => calmStatus(client), [client]);
  return useSyncExternalStore(status.subscribe, status.get, () => IDLE);
}
