// Measures the memory of many devices with one topic each, and the longest ack while every shard writes a snapshot.
// Registering a million devices takes about seven minutes on two cores.
// Usage: FANFARE_BIN=target/dist/fanfare node tests/outbound/measure/devices.js [DEVICES=1000000] [SECONDS=10]

import { setTimeout as sleep } from "node:timers/promises";
import { startBrowsers } from "./browsers.js";
import { OPS_TOKEN, cliJson, percentile, report, rssMb } from "./support.js";

const [DEVICES = 1_000_000, SECONDS = 10] = process.argv.slice(2).map(Number);
const TICK_MS = 25;
const { cluster, register, stop } = await startBrowsers();
const largestRss = () => Math.max(...cluster.nodes.map(rssMb));

async function sample(name) {
  const response = await fetch(`${cluster.nodes[0].ops}/metrics`, { headers: { Authorization: `Bearer ${OPS_TOKEN}` } });
  return Number(new RegExp(`^${name} (\\d+)`, "m").exec(await response.text())[1]);
}

/** Publishes to enough topics to reach every shard until `work` has finished, and reports the times to the last ack. */
async function measureAcks(what, work, target) {
  const probes = Array.from({ length: 64 }, (_, number) => ({ topic: `probe.${number}`, data: 0 }));
  await cluster.nodes[0].publish(...probes);
  const times = [];
  let working = true;
  const probe = async () => {
    while (working) {
      const start = performance.now();
      await cluster.nodes[0].publish(...probes);
      times.push(performance.now() - start);
      await sleep(TICK_MS);
    }
  };
  await Promise.all([probe(), work().finally(() => { working = false; })]);
  report(`p99 of acks ${what}`, percentile(times, 0.99), "ms");
  report(`longest ack ${what}`, percentile(times, 1), "ms", target);
}

try {
  const [empty, start] = [largestRss(), performance.now()];
  await register(DEVICES, (number) => [`user.${number}.inbox`]);
  report("registrations", (DEVICES * 1000) / (performance.now() - start), "per second");
  for (const name of ["fanfare_log_cache_bytes", "fanfare_log_index_bytes"]) report(name, await sample(name) / 1e6, "MB");
  report("resident memory of the largest node right after the registrations", largestRss(), "MB");
  await measureAcks("without requested snapshots", () => sleep(SECONDS * 1000));

  // A scrub drops the log, so it makes every replica write a snapshot.
  const [before, [{ shards }]] = [await sample("fanfare_snapshots_written_total"), await cliJson(cluster, "cluster", "status")];
  await measureAcks("during snapshots", () => cluster.cli("cluster", "scrub"), { max: 100 });
  report("snapshots of the first node", await sample("fanfare_snapshots_written_total") - before, "written", { min: shards.length });

  report("fanfare_push_bytes", await sample("fanfare_push_bytes") / 1e6, "MB");
  report("resident memory of the largest node without devices", empty, "MB");
  report(`resident memory of the largest node with ${DEVICES} devices`, largestRss(), "MB", { max: 700 });
} finally {
  await stop();
}
