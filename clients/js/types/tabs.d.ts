// One connection for all tabs of a browser.

import type { Open } from "./index.js";

/**
 * Returns the `share` option for `connect(url, { share: tabs(user) })`. `user` is the id of the signed-in user, which keeps one
 * user from reading on another's connection; without a user, pass a constant such as `"public"`. Tabs share a connection only if
 * they also have the same addresses, and their tokens have the same claims, apart from times and ids such as `exp` and `jti`.
 *
 * Use it if people keep five or more tabs open, or if event streams run over HTTP/1.1, where a browser has six connections for
 * all tabs. Otherwise leave it out: an idle WebSocket costs little, and the tab with the connection cannot be restored from the
 * back/forward cache. If a browser lacks Web Locks or BroadcastChannel, each tab has its own connection.
 */
export function tabs(user: string | number): (open: Open) => Open;
