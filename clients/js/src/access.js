// Keeps displayed data consistent with the user's permissions. A refused topic is requested again with each new token, and data
// loaded for one user is not shown to the next.

/** @typedef {import("../types/index.js").Fanfare} Fanfare @typedef {import("../types/index.js").Failure} Failure */
/** @typedef {{ ready: Promise<void>, done: Promise<void>, close(): void }} Handle */

/** The errors that another token can resolve. */
const REFUSALS = ["forbidden", "unauthenticated", "signed_out"];

/** @param {Fanfare} client @param {Failure} error */
export const needsNewToken = (client, error) => REFUSALS.includes(error.code) && client.status.state !== "closed";

/**
 * The logouts of a client. `closed` is true if the last one also ended the client.
 * @typedef {{ count: number, closed: boolean, listeners: Set<() => void> }} Logouts
 * @type {WeakMap<Fanfare, Logouts>}
 */
const logoutsByClient = new WeakMap();

/**
 * Returns a client's logout counter. With a counter, an idle reader needs no listener and still detects a logout later.
 * @param {Fanfare} client
 */
function logoutsOf(client) {
  const known = logoutsByClient.get(client);
  if (known) return known;
  /** @type {Logouts} */
  const logouts = { count: 0, closed: false, listeners: new Set() };
  logoutsByClient.set(client, logouts);
  const record = () => {
    logouts.count += 1;
    for (const listener of [...logouts.listeners]) listener();
  };
  // A mock of the client in an application's tests may lack these methods.
  client._onSignOut?.(record);
  client.watch?.((status) => {
    if (status.state !== "closed" || !["signed_out", "user_changed"].includes(status.why?.code ?? "")) return;
    logouts.closed = true;
    record();
  });
  return logouts;
}

/**
 * Subscribes to one topic for a feed, a fold or a member list.
 *
 * Only a node knows whether a topic is public. A logout therefore hides the loaded data until a node has either accepted the
 * topic for the new identity (`ready`) or refused it (`discard`).
 *
 * @template {Handle} H
 * @param {Fanfare} client
 * @param {string} topic
 * @param {object} on
 * @param {() => H} on.open Subscribes, from the position reached.
 * @param {(handle: H) => void} on.ready
 * @param {(error: Failure) => void} on.failed
 * @param {() => void} on.hide The user has logged out.
 * @param {() => void} on.discard What was loaded belongs to a user who has logged out.
 */
export function newReader(client, topic, on) {
  const logouts = logoutsOf(client);
  let seen = logouts.count;
  let started = false;
  /** Whether a node has ever accepted the topic. */
  let accepted = false;
  /** Whether the user has logged out since a node last accepted it. */
  let hidden = false;
  /** @type {H | undefined} */
  let current;
  let cancelRetry = () => {};

  function close() {
    cancelRetry();
    cancelRetry = () => {};
    current?.close();
    current = undefined;
  }

  function open() {
    close();
    const handle = on.open();
    current = handle;
    handle.ready.then(
      () => {
        if (current !== handle) return;
        accepted = true;
        hidden = false;
        on.ready(handle);
      },
      () => {},
    );
    handle.done.catch((error) => {
      if (current !== handle) return;
      current = undefined;
      if (needsNewToken(client, error)) cancelRetry = client._onNewToken?.(topic, open) ?? cancelRetry;
      if (hidden) on.discard();
      hidden = false;
      on.failed(error);
    });
  }

  /** Applies the logouts that have happened since the last call. */
  function sync() {
    if (seen === logouts.count) return;
    seen = logouts.count;
    // A visitor who was never signed in keeps what the server rendered.
    if (logouts.closed && !accepted) return;
    on.hide();
    hidden = !logouts.closed;
    if (logouts.closed) on.discard();
    else if (started) open();
  }

  return {
    sync,
    /** Subscribes, unless it is subscribed already. */
    start() {
      sync();
      started = true;
      logouts.listeners.add(sync);
      if (!current) open();
    },
    stop() {
      started = false;
      logouts.listeners.delete(sync);
      close();
    },
  };
}
