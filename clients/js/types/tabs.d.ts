// One connection for all tabs of a browser.

import type { Open } from "./index.js";

/**
 * For `connect(url, { share: tabs(user) })`. `user`: the id of who is signed in, so that nobody reads on the connection of
 * somebody else; without one, for example `"public"`. Tabs share a connection only if they also have the same addresses,
 * and their tokens have the same `sub` and the same permissions.
 *
 * Worth it if people keep five or more tabs open, or if event streams run over HTTP/1.1, where a browser has six
 * connections for all tabs. Otherwise leave it out: an idle WebSocket costs little, and the tab with the connection
 * cannot come back from the back/forward cache. Where a browser lacks Web Locks or BroadcastChannel, each tab connects.
 */
export function tabs(user: string | number): (open: Open) => Open;
