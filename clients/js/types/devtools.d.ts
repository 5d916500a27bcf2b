// A development panel that shows the frames that a client sends and receives, and simulates network faults.

import type { Open } from "./index.js";

/**
 * Returns the `share` option for `connect(url, { share: inspect() })`. It adds a panel to the page with the topics and their
 * positions, the last 200 frames, and buttons that drop the connection, stall it, block WebSockets and simulate a gap. Tokens are
 * hidden.
 */
export function inspect(): (open: Open) => Open;
