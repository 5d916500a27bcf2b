// Assembles the client, and manages its status and shutdown. All pending work is decided in one function, `turn`, which runs
// after each event and at the next deadline.

import { addresses } from "./addresses.js";
import { newConnection } from "./connection.js";
import { newTokens } from "./credentials.js";
import { defer, Failure, failure, guard } from "./failure.js";
import { newPatterns } from "./patterns.js";
import { above, distance } from "./position.js";
import { newPublishing } from "./publishing.js";
import { newReading } from "./reading.js";
import { newReceipts } from "./receipts.js";
import { newRuns } from "./runs.js";
import { newScheduler } from "./scheduler.js";
import { newSubscriptions } from "./subscriptions.js";
import { clock, onWake } from "./wake.js";
import { newWriter, publishMany } from "./writers.js";

export { above, distance, Failure };

/** @typedef {import("../types/index.js").Status} Status @typedef {import("../types/index.js").Failure} Failed */

/** How long a publish waits for earlier subscriptions to be ready, and how long `close` waits for the last ack. */
const SUBSCRIBE_WAIT = 5e3, CLOSE_WAIT = 5e3;

/** @type {typeof import("../types/index.js").connect} */
export function connect(url, options = {}) {
  const { patience = 30e3, heartbeat = 15e3, token = "", name, share = (open) => open, WebSocket = globalThis.WebSocket, fetch = globalThis.fetch } = options;
  // `patience` is the deprecated name of `timeout`.
  const timeout = options.timeout ?? patience;
  const { urls, error: addressError } = addresses(url);
  const transports = (options.transports ?? ["ws", "sse", "poll"]).filter((via) => via !== "ws" || WebSocket);

  /** @type {Set<(status: Status) => void>} */
  const watchers = new Set();
  /** @type {Set<() => void>} */
  const signOutWatchers = new Set();
  const finished = defer();
  /** The client's joins, once `fanfare-client/presence` is used. @type {import("./presence/joins.js").Joins | undefined} */
  let joins;
  /** The error that ended the client. @type {Failed | undefined} */
  let fatal;
  /** @type {Status} */
  let status = { state: "idle", since: Date.now() };
  /** `closing` is the time when `close` was called. */
  let closed = false, closing = 0;

  const scheduler = newScheduler({
    turn,
    after() {
      tokens.reconcile(lines().length > 0);
      notifyStatus();
    },
    onError: (cause) => finish(failure({ code: "internal", detail: "an unexpected error in the client", cause })),
  });
  /** @type {import("./credentials.js").Tokens} */
  const tokens = newTokens(token, scheduler, {
    held: () => [...subscriptions.topics(), ...(joins?.topics() ?? []), ...push.topics],
    waiting: () => [...reading.topics(), ...publishing.topics()],
    onLogin: restart,
    onLogout,
    onEnd: finish,
  });
  const settings = { urls, transports, share, heartbeat, name, fetch, WebSocket };
  /** @type {import("./connection.js").Connection} */
  const connection = newConnection(settings, scheduler, tokens, {
    joins: () => joins,
    onFrame: (line, frame) => void (publishing.handleFrame(frame) || joins?.handleFrame(line, frame) || subscriptions.handleFrame(line, frame)),
    onLost(line, end) {
      publishing.broken(end);
      // Nodes without public topics refuse an anonymous connection as a whole.
      if (tokens.fixed || line.token.text || end.code !== "unauthenticated") return;
      subscriptions.refuseAll(line.token, end);
      joins?.refuseAll(line.token, end);
    },
    onEnd: finish,
  });
  const reading = newReading({ fetch, timeout }, scheduler, tokens, connection, () => addressError ?? endReason());
  const patterns = newPatterns(scheduler, tokens, (pattern, on) => newConnection({ ...settings, pattern }, scheduler, tokens, { ...on, joins: () => undefined, onEnd: finish }));
  const subscriptions = newSubscriptions(scheduler, tokens, connection, reading, patterns);
  const publishing = newPublishing(timeout, scheduler, tokens, { connectionError: connection.why, onAck: subscriptions.acked });
  const runs = newRuns(publishing, scheduler);
  const receipts = newReceipts(tokens, reading);
  /** @type {import("./push.js").PushLink} */
  const push = { topics: [], get: reading.get, logouts: tokens.logouts, timeout };
  const stopListening = onWake(wake, suspend);

  /** Returns whether a subscription or join needs a persistent connection. */
  const held = () => Boolean(subscriptions.size() || joins?.size());
  const busy = () => held() || publishing.size() > 0;
  const connections = () => [connection, ...patterns.connections()];
  const lines = () => connections().flatMap((one) => one.lines());
  const endReason = () => fatal ?? (closed ? failure({ code: "closed" }) : undefined);

  /** Performs all pending work. Returns whether the client is busy. @param {boolean} slept */
  function turn(slept) {
    if ((busy() || patterns.size()) && addressError) finish(addressError);
    if ((held() || patterns.size()) && !transports.length) {
      finish(failure({ code: "invalid_argument", field: "transports", detail: "none can be used: pass a `WebSocket`, or allow `sse` or `poll`" }));
    }
    if (closed) return false;
    if (slept) wake("slept");
    publishing.expire();
    connection.reconcile({ busy: busy(), held: held(), inFlight: publishing.oldestSent() < Infinity }, publishing.retryAt);
    subscriptions.reconcile();
    patterns.reconcile();
    joins?.reconcile(connection.lines());
    const line = publishing.size() && connection.writable();
    if (line) publishing.send(line, subscriptions.unreadySince(Math.min(SUBSCRIBE_WAIT, timeout / 2)));
    connection.check(publishing.oldestSent());
    if (closing && (!publishing.size() || scheduler.due(closing + CLOSE_WAIT))) finish();
    return busy() || patterns.size() > 0;
  }

  function restart() {
    for (const one of connections()) one.restart();
  }

  /** @param {"online" | "retry" | "slept" | "shown"} reason */
  function wake(reason) {
    // In a hidden page, every throttled timer looks like a sleep.
    if (reason !== "shown" && !(reason === "slept" && globalThis.document?.hidden)) {
      tokens.resetBackoff();
      reading.resetBackoff();
    }
    for (const one of connections()) one.wake(reason);
    receipts.release();
  }

  /** Saves positions and sends the last messages when the page is left. */
  function suspend() {
    subscriptions.save();
    for (const one of patterns.connections()) one.suspend();
    if (!busy() && !connection.lines().length) return;
    const line = connection.suspend();
    if (line) publishing.sendLast(line);
  }

  /** Fails the user's pending messages and joins, so that none is sent with a later token. */
  function onLogout() {
    const why = failure({ code: "signed_out" });
    push.topics = [];
    subscriptions.checkLoading();
    for (const watcher of [...signOutWatchers]) guard(watcher);
    publishing.failAll(why);
    runs.abort(why);
    joins?.end(why, true);
    restart();
  }

  /** Reports the status if it has changed. */
  function notifyStatus() {
    // The connection in the worst state stands for all.
    const all = [connection.status(busy()), ...patterns.statuses()];
    const [worst] = ["connecting", "checking", "live", "idle"].flatMap((wanted) => all.filter(({ state }) => state === wanted));
    /** @type {any} */
    const next = { ...(closed ? { state: "closed", why: fatal } : worst), since: status.since };
    if (JSON.stringify(next) === JSON.stringify(status)) return;
    status = { ...next, since: Date.now() };
    for (const watcher of watchers) guard(() => watcher(status));
  }

  /** Ends the client permanently. @param {Failed} [reason] */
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
    runs.abort(reason);
    for (const one of connections()) one.close();
    scheduler.stop();
    notifyStatus();
    finished.resolve();
  }

  /** @param {string} topic @param {import("../types/index.js").Start & import("../types/index.js").Receipts} start */
  function listen(topic, start) {
    const listener = subscriptions.listen(topic, start);
    listener.prepareReceipt = (item) => (start.seen ? receipts.prepare(item, listener) : undefined);
    if (closing) listener.end(failure({ code: "closed" }));
    else if (typeof topic !== "string") listener.end(failure({ code: "invalid_topic", field: "topic", detail: `a topic is a string, not ${typeof topic}` }));
    return listener;
  }

  return {
    subscribe(topic, on, options = {}) {
      const listener = listen(topic, options), done = defer();
      const { gap = console.warn } = options;
      listener.read((item) => (item.type === "gap" ? gap(item) : on(item))).next().then(() => done.resolve(), done.reject);
      return {
        ready: listener.ready.promise,
        done: done.promise,
        get start() {
          return listener.start;
        },
        get head() {
          return listener.topic?.head;
        },
        get cursor() {
          return listener.cursor;
        },
        get leavesOut() {
          return listener.topic?.leavesOut;
        },
        close: () => listener.end(),
      };
    },
    items: (topic, options = {}) => /** @type {any} */ (listen(topic, options).items),
    publish: publishing.publish,
    publishMany: (messages) => publishMany(publishing, scheduler, messages),
    stream: (topic) => newWriter(publishing, scheduler, topic),
    open: runs.open,
    stop: runs.stop,
    page: reading.page,
    history: reading.history,
    deleteMessage: reading.deleteMessage,
    deleteTopic: reading.deleteTopic,
    trim: reading.trim,
    get status() {
      notifyStatus();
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
      const after = tokens.mark(), logouts = tokens.logouts(), deadline = clock() + timeout;
      tokens.resetBackoff();
      const applied = () => tokens.newerThan(after) && lines().every((line) => line.token.call.number > after);
      if (!(await scheduler.until(applied, deadline))) {
        throw endReason() ?? tokens.problem() ?? failure({ code: "token_failed", detail: "no new token was in use within the timeout" });
      }
      // A client whose subscriptions are all still loading may never have fetched the user's token, and then sees no logout.
      if (tokens.user() === "" && logouts === tokens.logouts()) subscriptions.checkLoading();
      // A logout waits until the private subscriptions have ended, so that the next login does not inherit them. It has already
      // taken effect in the client, so it also succeeds if no node can check them.
      await scheduler.until(() => tokens.user() !== "" || (patterns.allChecked() && (subscriptions.allChecked() || connection.offline())), deadline);
      // The `done` promises of refused subscriptions settle a few microtasks later, and must do so before this one.
      for (let ticks = 0; ticks < 3; ticks++) await null;
    },
    retry: () => wake("retry"),
    close() {
      closing ||= clock();
      publishing.close();
      subscriptions.end();
      joins?.end();
      scheduler.soon();
      return finished.promise;
    },
    _call: reading.call,
    _another: () => connect(url, options),
    _push: push,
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
