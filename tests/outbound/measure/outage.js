// Verifies that a hook that is down for ten minutes gets everything afterwards, in order, and that `cluster status` and
// the alert show it. Prints the latency of a publisher, a subscriber and another hook before, during and after.
// Usage: FANFARE_BIN=target/dist/fanfare node tests/outbound/measure/outage.js [SECONDS=600]
// It needs `prometheus` in PATH, or its path in PROMETHEUS. Remarks need an outage of 90 s, and the alert one of 420 s.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { reservePorts } from "../../browser/ports.js";
import { BACKEND, OPS_TOKEN, createHook, percentile, remarks, report, startDefaultCluster, until } from "./support.js";

const [SECONDS = 600] = process.argv.slice(2).map(Number);
const TOPICS = 50;
const cleanups = [];
const scope = { after: (cleanup) => cleanups.push(cleanup) };

/** Starts Prometheus with the shipped rules, and returns a function that lists the firing alerts on hooks. */
async function startPrometheus(nodes) {
  const dir = mkdtempSync(join(tmpdir(), "fanfare-prometheus-"));
  const address = `127.0.0.1:${await reservePorts(1)}`;
  const targets = nodes.map(({ ops }) => new URL(ops).host);
  writeFileSync(join(dir, "prometheus.yml"), JSON.stringify({
    global: { scrape_interval: "15s", evaluation_interval: "15s" },
    rule_files: [join(import.meta.dirname, "../../../deploy/prometheus/alerts.yml")],
    scrape_configs: [{ job_name: "fanfare", authorization: { credentials: OPS_TOKEN }, static_configs: [{ targets }] }],
  }));
  const args = [`--config.file=${dir}/prometheus.yml`, `--storage.tsdb.path=${dir}/data`, `--web.listen-address=${address}`];
  const child = spawn(process.env.PROMETHEUS ?? "prometheus", args, { stdio: "ignore" });
  await once(child, "spawn");
  scope.after(async () => {
    if (child.kill()) await once(child, "exit");
    rmSync(dir, { recursive: true });
  });
  return async () => {
    const { data } = await (await fetch(`http://${address}/api/v1/alerts`)).json();
    const firing = data.alerts.filter(({ labels, state }) => labels.alertname === "FanfareHookBehind" && state === "firing");
    return firing.map(({ annotations }) => `${annotations.summary}. ${annotations.description}`);
  };
}

const cluster = await startDefaultCluster();
/** The phase of each message, its start, and the milliseconds until each receiver had it. */
const messages = [];
const arrived = (receiver, number) => { messages[number][receiver] ??= performance.now() - messages[number].start; };

async function publishFor(phase, seconds) {
  for (const end = performance.now() + seconds * 1000; performance.now() < end; await sleep(200)) {
    const number = messages.push({ phase, start: performance.now() }) - 1;
    await cluster.nodes[number % 3].publish({ topic: `orders.${number % TOPICS}`, data: number });
    arrived("ack", number);
  }
}

async function subscribe() {
  const stream = Readable.fromWeb((await cluster.nodes[0].fetch(BACKEND, "tail", { pattern: "orders.*" })).body);
  scope.after(() => stream.destroy());
  createInterface(stream).on("line", (line) => line.includes('"type":"message"') && arrived("subscriber", JSON.parse(line).data));
}

try {
  const alerts = await startPrometheus(cluster.nodes);
  const hookRemarks = async () => (await remarks(cluster)).filter((text) => text.includes("the hook"));
  const down = await createHook(scope, cluster, "down", ["--topic=orders.*"]);
  const other = await createHook(scope, cluster, "other", ["--topic=orders.*"], ({ body }) => arrived("hook", body.items[0].data) ?? 204);
  await subscribe();
  await publishFor("before", SECONDS / 10);

  down.respond = () => 503;
  await publishFor("during", SECONDS);
  const [status, shown, firing] = [await down.status(), await hookRemarks(), await alerts()];
  console.log([JSON.stringify(status), ...shown, ...firing].join("\n"));
  assert.deepEqual([status.state, status.lag], ["failing", messages.length - down.items().length]);
  if (SECONDS >= 90) assert.match(shown.join(), /hook down has been failing.*lag of \d+.*503/);
  if (SECONDS >= 420) assert.match(firing.join(), /hook down is behind by \d+.*503/);
  assert.doesNotMatch([...shown, ...firing].join(), /hook other/);
  report("failed requests", down.requests.filter((request) => request.status === 503).length / SECONDS, "per second");

  down.respond = () => 204;
  const [recovered, backlog] = [Date.now(), messages.length];
  await publishFor("after", SECONDS / 10);
  for (const hook of [down, other]) {
    await until("the backlog", async () => (await hook.status()).lag === 0 || sleep(1000));
    for (let topic = 0; topic < TOPICS; topic += 1) {
      assert.deepEqual(hook.items(`orders.${topic}`).map(({ data }) => data), [...messages.keys()].filter((number) => number % TOPICS === topic));
    }
  }
  await until("the remarks and the alert to end", async () => [...await hookRemarks(), ...await alerts()].length === 0 || sleep(1000));
  assert.ok(messages.every((message) => "subscriber" in message));
  console.log(`both hooks got all ${messages.length} messages in order, and no remark or alert is left`);
  report("recovery to the end of the backlog", (down.requests.findLast(({ body }) => body.items[0].data < backlog).at - recovered) / 1000, "s");
  for (const receiver of ["ack", "subscriber", "hook"]) {
    const latency = (phase, share) => percentile(messages.filter((message) => message.phase === phase).map((message) => message[receiver]), share);
    const phases = ["before", "during", "after"].map((phase) => `${phase} ${latency(phase, 0.5).toFixed(1)}/${latency(phase, 0.99).toFixed(1)}`);
    console.log(`publish to ${receiver}, p50/p99 in ms: ${phases.join(", ")}`);
    report("  median added by the outage", latency("during", 0.5) - latency("before", 0.5), "ms", { max: 5 });
  }
} finally {
  for (const cleanup of cleanups) await cleanup();
  await cluster.stop();
}
