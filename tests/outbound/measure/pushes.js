// Measures Web Push requests per second, with encryption and TLS: to the inbox of each user, and to one topic of all.
// Usage: FANFARE_BIN=target/dist/fanfare node tests/outbound/measure/pushes.js [DEVICES=10000] [ROUNDS=3]

import { startBrowsers } from "./browsers.js";
import { report, until } from "./support.js";

const [DEVICES = 10_000, ROUNDS = 3] = process.argv.slice(2).map(Number);
const BATCH = 500;
const data = { notification: { title: "Your food has arrived", body: "The driver is at your door.", url: "/orders/7" } };
const { cluster, received, register, stop } = await startBrowsers();

async function measure(what, topics) {
  const [start, wanted] = [performance.now(), received.size + DEVICES * ROUNDS];
  for (let round = 0; round < ROUNDS; round += 1) {
    for (let at = 0; at < topics.length; at += BATCH) await cluster.nodes[0].publish(...topics.slice(at, at + BATCH).map((topic) => ({ topic, data })));
  }
  await until("every push", () => received.size === wanted);
  report(what, (DEVICES * ROUNDS * 1000) / (performance.now() - start), "per second", { min: 2000 });
}

try {
  const inboxes = Array.from({ length: DEVICES }, (_, number) => `user.${number}.inbox`);
  await register(DEVICES, (number) => [inboxes[number], "user.all"]);
  await measure("pushes to inboxes, including the time to publish", inboxes);
  await measure("pushes from one topic", ["user.all"]);
} finally {
  await stop();
}
