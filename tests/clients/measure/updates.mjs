// Clients add to one value with `update`, and its leader is killed half way. No update may be lost or counted twice.
// Usage: FANFARE_BIN=target/dist/fanfare node tests/clients/measure/updates.mjs [CLIENTS=10] [UPDATES=100]

import assert from "node:assert/strict";
import { readState, state } from "../../../clients/js/src/state.js";
import { backend, leaderOf, report, startDefaultCluster } from "./support.mjs";

const [CLIENTS = 10, UPDATES = 100] = process.argv.slice(2).map(Number);
const TOPIC = "board.votes", TOTAL = CLIENTS * UPDATES;

const cluster = await startDefaultCluster();
const clients = Array.from({ length: CLIENTS }, (_, index) => backend(cluster.nodes.map((_, next) => cluster.nodes[(index + next) % 3])));
let done = 0, attempts = 0;

/** @param {ReturnType<typeof backend>} client */
async function count(client) {
  const board = state(client, TOPIC);
  for (let update = 0; update < UPDATES; update += 1) {
    await board.update("count", (old = 0) => {
      attempts += 1;
      return old + 1;
    });
    done += 1;
    if (done === Math.ceil(TOTAL / 2)) await (await leaderOf(cluster, TOPIC)).kill("SIGKILL");
  }
}

try {
  await cluster.cli("topic", "set", "board.*", "--state", "shared");
  const start = performance.now();
  await Promise.all(clients.map(count));
  report(`${TOTAL} updates across a failover`, (performance.now() - start) / 1000, "s");
  report("attempts", attempts / TOTAL, "per update");
  const { data } = (await readState(clients[0], TOPIC)).values.get("count");
  assert.equal(data, TOTAL);
  console.log(`the count is ${data}`);
} finally {
  await Promise.allSettled(clients.map((client) => client.close()));
  await cluster.stop();
}
