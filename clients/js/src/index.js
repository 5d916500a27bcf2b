// The client: its parts, its status and its end. Everything that may have to happen now is decided in one place, `turn`,
// which runs after each event and at the next time that matters.

import { addresses } from "./addresses.js";
import { newConnection } from "./connection.js";
import { newTokens } from "./credentials.js";
import { defer, Failure, failure, guard } from "./failure.js";
import { above, distance } from "./position.js";
import { newPublishing } from "./publishing.js";
import { newReading } from "./reading.js";
import { newScheduler } from "./scheduler.js";
import { newSubscriptions } from "./subscriptions.js";
import { clock, onWake } from "./wake.js";
import { newWriter, publishMany } from "./writers.js";

export { above, distance, Failure };

/** @typedef {import("../types/index.js").Status} Status @typedef {import("../types/index.js").Failure} Failed */

/** How long a message waits for the subscriptions before it, and `close` for the last ack. */
const SUBSCRIBE_WAIT = 5e3, CLOSE_WAIT = 5e3;

/** @type {typeof import("../types/index.js").connect} */
export function connect(url, options = {}) {
  const { patience = 30e3, heartbeat = 15e3, token = "", name, share = (open) => open, WebSocket = globalThis.WebSocket, fetch = globalThis.fetch } = options;
  const { urls, error: addressError } = addresses(url);
  const transports = (options.transports ?? ["ws", "sse", "poll"]).filter((via) => via !== "ws" || WebSocket);

  /** @type {Set<(status: Status) => void>} */
  const watchers = new Set();
  /** @type {Set<() => void>} */
  const signOutWatchers = new Set();
  const gone = defer();
  /** Where this client is a member, once `fanfare-client/presence` is used. @type {import("./presence/joins.js").Joins | undefined} */
  let joins;
  /** The error that ended the client. @type {Failed | undefined} */
  let fatal;
  /** @type {Status} */
  let status = { state: "idle", since: Date.now() };
  /** `closing`: when `close` was called. */
  let closed = false, closing = 0;

  const scheduler = newScheduler({
    turn,
    after() {
      tokens.tend(connection.lines().length > 0);
      tell();
    },
    onError: (cause) => finish(failure({ code: "internal", detail: "an unexpected error in the client", cause })),
  });
  /** @type {import("./credentials.js").Tokens} */
  const tokens = newTokens(token, scheduler, {
    held: () => [...subscriptions.topics(), ...(joins?.topics() ?? [])],
    waiting: () => [...reading.topics(), ...publishing.topics()],
    onLogin: () => connection.restart(),
    onLogout,
    onEnd: finish,
  });
  /** @type {import("./connection.js").Connection} */
  const connection = newConnection({ urls, transports, share, heartbeat, name, fetch, WebSocket }, scheduler, tokens, {
    joins: () => joins,
    onFrame: (line, frame) => void (publishing.hear(frame) || joins?.hear(line, frame) || subscriptions.hear(line, frame)),
    onLost(line, end) {
      publishing.broken(end);
      // Nodes without public topics refuse an anonymous connection as a whole.
      if (tokens.fixed || line.token.text || end.code !== "unauthenticated") return;
      subscriptions.refuseAll(line.token, end);
      joins?.refuseAll(line.token, end);
    },
    onEnd: finish,
  });
  const reading = newReading({ fetch, patience }, scheduler, tokens, connection, () => addressError ?? endReason());
  const subscriptions = newSubscriptions(scheduler, tokens, connection, reading);
  const publishing = newPublishing(patience, scheduler, tokens, { connectionError: connection.why, onAck: subscriptions.acked });
  const stopListening = onWake(wake, suspend);

  /** Whether something needs a connection that stays. */
  const held = () => Boolean(subscriptions.size() || joins?.size());
  const busy = () => held() || publishing.size() > 0;
  const endReason = () => fatal ?? (closed ? failure({ code: "closed" }) : undefined);

  /** Returns whether the client is busy. @param {boolean} slept */
  function turn(slept) {
    if (busy() && addressError) finish(addressError);
    if (held() && !transports.length) {
      finish(failure({ code: "invalid_argument", field: "transports", detail: "none can be used: pass a `WebSocket`, or allow `sse` or `poll`" }));
    }
    if (closed) return false;
    if (slept) wake("slept");
    publishing.expire();
    connection.tend({ busy: busy(), held: held(), inFlight: publishing.oldestSent() < Infinity });
    subscriptions.tend();
    joins?.tend(connection.lines());
    const line = publishing.size() && connection.writable();
    if (line) publishing.send(line, subscriptions.unreadySince(Math.min(SUBSCRIBE_WAIT, patience / 2)));
    connection.check(publishing.oldestSent());
    if (closing && (!publishing.size() || scheduler.due(closing + CLOSE_WAIT))) finish();
    return busy();
  }

  /** @param {"online" | "retry" | "slept" | "shown"} reason */
  function wake(reason) {
    // In a hidden page every late timer looks like a sleep.
    if (reason !== "shown" && !(reason === "slept" && globalThis.document?.hidden)) {
      tokens.hurry();
      reading.hurry();
    }
    connection.wake(reason);
  }

  /** The page goes. */
  function suspend() {
    subscriptions.save();
    if (!busy() && !connection.lines().length) return;
    const line = connection.suspend();
    if (line) publishing.sendLast(line);
  }

  /** Nothing of this user may go out with a later token. */
  function onLogout() {
    const why = failure({ code: "signed_out" });
    for (const watcher of [...signOutWatchers]) guard(watcher);
    publishing.failAll(why);
    joins?.end(why, true);
    connection.restart();
  }

  /** Reports the status if it has changed. */
  function tell() {
    /** @type {any} */
    const next = { ...(closed ? { state: "closed", why: fatal } : connection.status(busy())), since: status.since };
    if (JSON.stringify(next) === JSON.stringify(status)) return;
    status = { ...next, since: Date.now() };
    for (const watcher of watchers) guard(() => watcher(status));
  }

  /** Nothing more will happen. @param {Failed} [reason] */
  function finish(reason) {
    if (closed) return;
    closed = true;
    closing ||= clock();
    fatal = reason;
    stopListening();
    tokens.end(reason);
    subscriptions.end(reason);
    joins?.end(reason);
    publishing.close();
    publishing.failAll(reason ?? { code: "closed" });
    connection.close();
    scheduler.stop();
    tell();
    gone.yes();
  }

  /** @param {string} topic @param {import("../types/index.js").Start} start */
  function listen(topic, start) {
    const me = subscriptions.listen(topic, start);
    if (closing) me.end(failure({ code: "closed" }));
    else if (typeof topic !== "string") me.end(failure({ code: "invalid_topic", field: "topic", detail: `a topic is a string, not ${typeof topic}` }));
    return me;
  }

  return {
    subscribe(topic, on, options = {}) {
      const me = listen(topic, options), done = defer();
      const { gap = console.warn } = options;
      (async () => {
        for await (const item of me.items) await guard(() => (item.type === "gap" ? gap(item) : on(item)));
      })().then(done.yes, done.no);
      return {
        ready: me.ready.promise,
        done: done.promise,
        get start() {
          return me.start;
        },
        get head() {
          return me.topic?.head;
        },
        close: () => me.end(),
      };
    },
    items: (topic, options = {}) => /** @type {any} */ (listen(topic, options).items),
    publish: publishing.publish,
    publishMany: (messages) => publishMany(publishing, scheduler, messages),
    stream: (topic) => newWriter(publishing, scheduler, topic),
    page: reading.page,
    get status() {
      tell();
      return status;
    },
    watch(watcher) {
      watchers.add(watcher);
      guard(() => watcher(status));
      return () => void watchers.delete(watcher);
    },
    async refreshToken() {
      if (closed) throw endReason();
      if (tokens.fixed) return;
      const after = tokens.mark();
      tokens.hurry();
      const applied = () => tokens.newerThan(after) && connection.lines().every((line) => line.token.call.number > after);
      if (await scheduler.until(applied, clock() + patience)) return;
      throw endReason() ?? tokens.problem() ?? failure({ code: "token_failed", detail: "no new token was in use within the timeout" });
    },
    retry: () => wake("retry"),
    close() {
      closing ||= clock();
      publishing.close();
      subscriptions.end();
      joins?.end();
      scheduler.soon();
      return gone.promise;
    },
    _user: tokens.user,
    _onNewToken: tokens.onNewToken,
    _onSignOut(watcher) {
      signOutWatchers.add(watcher);
      return () => void signOutWatchers.delete(watcher);
    },
    // @ts-expect-error Only presence.js calls it, so that a page without presence does not load that code.
    _presence: (make) => (joins ??= make(scheduler, tokens, { get: reading.get, closing: () => closing })),
  };
}
