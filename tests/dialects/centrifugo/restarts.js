// The check that every SDK has to pass while nodes restart.

import assert from "node:assert/strict";
import { CentClient } from "cent.js";
import { traffic } from "../harness.js";
import { API_KEY } from "./client.js";

/**
 * Publishes while each node restarts, and asserts that the readers recover, and get every message once and in order.
 * @param {import("node:test").TestContext} t
 * @param {Awaited<ReturnType<typeof import("../harness.js").startCluster>>} cluster
 * @param {string} signal
 * @param {string} channel
 * @param {ReturnType<typeof import("./client.js").withEvents>[]} readers
 * @returns {Promise<void>}
 */
export async function assertDeliveryThroughRestarts(t, cluster, signal, channel, readers) {
  for (const reader of readers) await reader.event("subscribed");

  const load = traffic(t, cluster.nodes, (data, node) => {
    return new CentClient({ url: `${node.url}/api`, apiKey: API_KEY }).publish({ channel, data, idempotency_key: `${data}` });
  });
  const progress = async () => {
    const last = await load.more();
    for (const reader of readers) await reader.event("publication", ({ data }) => data === last);
  };
  await progress();
  await cluster.restartEach(signal, progress);
  await load.more();
  const acked = await load.stop();

  for (const reader of readers) {
    await reader.receives(acked);
    const returns = reader.named("subscribed").slice(1);
    assert.ok(returns.length > 0 && returns.every(({ recovered }) => recovered), JSON.stringify(returns));
  }
}
