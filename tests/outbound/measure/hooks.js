// Measures webhooks: requests per second, the time from an ack to its POST, and the pause after `kill -9`.
// Usage: FANFARE_BIN=target/dist/fanfare node tests/outbound/measure/hooks.js [MESSAGES=60000] [SECONDS=15] [RATE=500]

import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { leaderOf, percentile, report, restart, startDefaultCluster, until } from "./support.js";

const [MESSAGES = 60_000, SECONDS = 15, RATE = 500] = process.argv.slice(2).map(Number);
const TOPICS = 1000;
const TICK_MS = 20;

/** When each message first arrived, by its number. */
const arrivals = new Map();
let published = 0;
const endpoint = createServer((request, response) => {
  let text = "";
  request.on("data", (chunk) => { text += chunk; }).on("end", () => {
    const { number } = JSON.parse(text).items[0].data;
    if (!arrivals.has(number)) arrivals.set(number, performance.now());
    response.writeHead(204).end();
  });
});
await once(endpoint.listen(0, "127.0.0.1"), "listening");
const cluster = await startDefaultCluster();

/** Publishes messages of about 100 bytes, and returns their numbers with the time of the ack. */
async function publish(node, length, topic) {
  const numbers = Array.from({ length }, () => (published += 1));
  await node.publish(...numbers.map((number) => ({ topic: topic ?? `orders.${number % TOPICS}`, data: { number, text: "x".repeat(75) } })));
  return numbers.map((number) => [number, performance.now()]);
}

const caughtUp = () => until("every message", () => arrivals.size === published);

async function throughput() {
  const start = performance.now();
  while (published < MESSAGES) await publish(cluster.nodes[0], Math.min(500, MESSAGES - published));
  await caughtUp();
  report("requests, including the time to publish", MESSAGES / ((performance.now() - start) / 1000), "per second", { min: 2000 });
}

async function latency() {
  const [start, batches] = [performance.now(), []];
  for (let tick = 0; tick * TICK_MS < SECONDS * 1000; tick += 1) {
    await sleep(Math.max(0, start + tick * TICK_MS - performance.now()));
    batches.push(publish(cluster.nodes[tick % 3], Math.ceil((RATE * TICK_MS) / 1000)));
  }
  const acks = (await Promise.all(batches)).flat();
  await caughtUp();
  // A POST can overtake its ack.
  const delays = acks.map(([number, acked]) => Math.max(0, arrivals.get(number) - acked));
  report(`ack to POST at ${RATE} messages per second, p99`, percentile(delays, 0.99), "ms", { max: 50 });
}

async function failover(topic) {
  const leader = await leaderOf(cluster, topic);
  const start = performance.now();
  await leader.kill("SIGKILL");
  const [[number]] = await publish(cluster.nodes.find((node) => node !== leader), 1, topic);
  await caughtUp();
  await restart(cluster, leader);
  return (arrivals.get(number) - start) / 1000;
}

try {
  await cluster.cli("hook", "create", "orders", `http://127.0.0.1:${endpoint.address().port}/`, "--topic=orders.*");
  await throughput();
  await latency();
  const pauses = [await failover("orders.1"), await failover("orders.2"), await failover("orders.3")];
  report("kill -9 to the next POST, the longest of three", Math.max(...pauses), "s", { max: 5 });
} finally {
  await cluster.stop();
  endpoint.close();
}
