// Measures the time from a call of `stop` on one node until `signal` aborts at a writer on another, for live and for silent writers.
// Usage: FANFARE_BIN=target/dist/fanfare node tests/clients/measure/stops.mjs [WRITERS=1000] [WORDS_PER_SECOND=10] [STOPS_PER_SECOND=200] [CLIENTS=1]

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { backend, percentile, report, startDefaultCluster } from "./support.mjs";

// A process of a backend has one client. More of them mostly measure `fetch`, which takes this one thread about 2 ms for each batch.
const [WRITERS = 1000, WORDS_PER_SECOND = 10, STOPS_PER_SECOND = 200, CLIENTS = 1] = process.argv.slice(2).map(Number);
const WARM_UP_MS = 2000, TIMEOUT_MS = 60_000;

const cluster = await startDefaultCluster();
const writers = Array.from({ length: CLIENTS }, () => backend([cluster.nodes[0]])), stopper = backend([cluster.nodes[1]]);

/** @param {import("../../../clients/js/types/index.js").Run} run */
async function writeWords(run) {
  await sleep((Math.random() * 1000) / WORDS_PER_SECOND);
  // A write fails only once the signal has aborted, whose reason is checked.
  while (!run.signal.aborted) await Promise.all([run.write("word ").catch(() => {}), sleep(1000 / WORDS_PER_SECOND)]);
}

/** Returns the time in ms until each signal has aborted. @param {"live" | "silent"} kind */
async function measure(kind) {
  const topics = Array.from({ length: WRITERS }, (_, index) => `run.${kind}-${index}`);
  const runs = await Promise.all(topics.map((topic, index) => writers[index % CLIENTS].open(topic)));
  if (kind === "live") runs.forEach(writeWords);
  return Promise.all(runs.map(async ({ signal }, index) => {
    await sleep(WARM_UP_MS + (1000 * index) / STOPS_PER_SECOND);
    assert.ok(!signal.aborted, `${topics[index]} has failed before its Stop: ${signal.reason}`);
    const start = performance.now();
    const aborted = once(signal, "abort", { signal: AbortSignal.timeout(TIMEOUT_MS) }).then(() => performance.now() - start);
    const [reason, took] = await Promise.all([stopper.stop(topics[index]), aborted]);
    assert.deepEqual([reason, signal.reason.end], ["stopped", "stopped"], topics[index]);
    return took;
  }));
}

try {
  await cluster.cli("topic", "set", "run.*", "--end-after", "30s");
  report(`${WRITERS} writers of ${WORDS_PER_SECOND} words per second, p99`, percentile(await measure("live"), 0.99), "ms", { max: 250 });
  report(`${WRITERS} silent writers, the longest`, Math.max(...(await measure("silent"))), "ms", { max: 6000 });
} finally {
  await Promise.allSettled([...writers, stopper].map((client) => client.close()));
  await cluster.stop();
}
