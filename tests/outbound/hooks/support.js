// What the tests of webhooks share. Their messages are the numbers 1, 2, 3 and so on.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { range, until } from "../support.js";

export const publish = (cluster, topic, first, last = first) => cluster.edge.publish(...range(first, last).map((data) => ({ topic, data })));

/** Waits until the endpoint has accepted the number `last`, and verifies that it got exactly the range, in order. */
export async function receives(endpoint, topic, first, last = first) {
  const numbers = () => endpoint.items(topic).map(({ data }) => data);
  await until(`number ${last} of ${topic}`, () => numbers().includes(last));
  assert.deepEqual(numbers(), range(first, last));
}

/** Waits until a hook's status has these members, and returns it. */
export const reaches = (hook, expected) =>
  until(JSON.stringify(expected), async () => {
    const status = await hook.status();
    return Object.entries(expected).every(([name, value]) => status[name] === value) ? status : sleep(250);
  });

/** Waits until every node's view has all earlier changes. The response to a new rule waits for all nodes. */
export const barrier = (cluster) => setRules(cluster, `barrier.${crypto.randomUUID()}`, { retain_count: 1 });

/** Runs a `hook` command, and waits until every node's view has the change. */
export async function change(cluster, ...args) {
  const output = await cluster.cli("hook", ...args);
  await barrier(cluster);
  return output;
}

export const setRules = (cluster, pattern, rules) => cluster.edge.call("rules", { pattern }, { method: "PUT", body: JSON.stringify(rules) });

export const never = () => new Promise(() => {});
