// Measures what a dead hook with a backlog in many topics costs, in acks and in memory. Two clusters get the same
// messages in turns, so that they age alike and share the machine's noise. Only one has the hook.
// Usage: FANFARE_BIN=target/dist/fanfare node tests/outbound/measure/dead-hook.js [TOPICS=100000] [ROUNDS=7]

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { hookStatus, percentile, report, rssMb, startDefaultCluster } from "./support.js";

const [TOPICS = 100_000, ROUNDS = 7] = process.argv.slice(2).map(Number);
/** Lets a cluster finish its background work before the other's turn. */
const SETTLE_MS = 1000;

/** Publishes one message to every topic, and returns the acks per second and the mean memory of the nodes. */
async function round({ nodes }) {
  const start = performance.now();
  let next = 0;
  await Promise.all([...nodes, ...nodes].map(async (node) => {
    while (next < TOPICS) {
      const length = Math.min(500, TOPICS - next);
      await node.publish(...Array.from({ length }, () => ({ topic: `orders.${next++}`, data: "x".repeat(100), key: undefined })));
    }
  }));
  const rate = TOPICS / ((performance.now() - start) / 1000);
  await sleep(SETTLE_MS);
  return { rate, memory: nodes.map(rssMb).reduce((a, b) => a + b) / nodes.length };
}

const endpoint = createServer((socket) => socket.resetAndDestroy());
await once(endpoint.listen(0, "127.0.0.1"), "listening");
const clusters = { plain: await startDefaultCluster(), hooked: await startDefaultCluster() };
try {
  await clusters.hooked.cli("hook", "create", "dead", `http://127.0.0.1:${endpoint.address().port}/`, "--topic=orders.*");
  const rounds = [];
  for (let number = 0; number < ROUNDS; number += 1) {
    const pair = {};
    for (const name of number % 2 ? ["plain", "hooked"] : ["hooked", "plain"]) pair[name] = await round(clusters[name]);
    console.log(Object.keys(clusters).map((name) => `${name}: ${pair[name].rate.toFixed()} acks/s, ${pair[name].memory.toFixed()} MB`).join("; "));
    rounds.push(pair);
  }
  assert.ok((await hookStatus(clusters.hooked, "dead")).lag >= TOPICS * ROUNDS);
  const median = (figure) => percentile(rounds.map(figure), 0.5);
  report("fewer acks with the dead hook, median", median(({ plain, hooked }) => 100 * (1 - hooked.rate / plain.rate)), "%", { max: 5 });
  report("more memory per node, median", median(({ plain, hooked }) => hooked.memory - plain.memory), "MB", { max: 20 });
} finally {
  await Promise.all(Object.values(clusters).map((cluster) => cluster.stop()));
  endpoint.close();
}
