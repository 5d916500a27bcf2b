// Push notifications for a browser whose tabs are closed (docs/push.md).

import type { Fanfare } from "./index.js";

/**
 * `denied` means that the user has blocked notifications. `default` means that they have not decided, or that a logout or
 * `disablePush` cancelled the call. `unsupported` means that the browser or the cluster has no Web Push.
 */
export type PushState = "enabled" | "denied" | "default" | "unsupported";

/** The DOM's `ServiceWorkerRegistration`, written so that these types also compile without the DOM library. */
type Registration = typeof globalThis extends { ServiceWorkerRegistration: { prototype: infer T } } ? T : never;

export interface PushOptions {
  /** Whether to prompt for permission, which browsers allow only in response to a click. Default: `true`. */
  ask?: boolean;
  /** Your own service worker, which must import `push-worker.js`. Default: `/fanfare-sw.js`, with the scope `/fanfare-push/`. */
  registration?: Registration;
}

/**
 * Registers this browser for the notifications of up to 100 topics, in place of its earlier topics and user. Call it on each start
 * with `{ ask: false }`. It rejects with a `Failure` if the cluster refuses, or if it or the browser does not respond within the
 * client's timeout, and with the browser's error if the worker or the push service fails.
 */
export function enablePush(client: Fanfare, topics: string[], options?: PushOptions): Promise<PushState>;

/** Stops this browser's notifications, and closes those that are shown. It also works offline, and without a valid token. */
export function disablePush(client: Fanfare, options?: Pick<PushOptions, "registration">): Promise<void>;
