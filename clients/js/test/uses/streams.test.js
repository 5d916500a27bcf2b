// The shared suite, against a real node.

import { suite } from "../suite/index.js";
import { startClosed } from "./closed.js";

suite(async () => {
  // All clients of the suite have one address.
  const { edges, stop } = await startClosed(1, { FANFARE_EDGE__PER_IP__REQUESTS: "0" });
  return { url: edges[0], options: { WebSocket, fetch }, stop };
});
