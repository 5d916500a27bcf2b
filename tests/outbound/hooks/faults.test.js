// Webhooks while nodes are killed and restarted. The stories share a cluster, and run in order.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { webPushMock } from "../providers/mocks.js";
import { BACKEND, cliJson, createHook, leaderOf, metric, range, releaseTest, remarks, restart, startCluster, traffic, until, verifies } from "../support.js";
import { change, never, publish, reaches, receives } from "./support.js";

const cluster = await startCluster({ env: { FANFARE_CENTRIFUGO__ENABLED: "true", FANFARE_CENTRIFUGO__SECRET: "the secret of most nodes" } });
const { edge, nodes } = cluster;

/** Kills the node that delivers a topic, and starts it again after `during`. */
async function withoutLeader(topic, during) {
  const leader = await leaderOf(cluster, topic);
  await leader.kill("SIGKILL");
  await during().finally(() => restart(cluster, leader));
}

test("H1: every acked message is POSTed when the delivering leader is killed", async (t) => {
  const topics = range(1, 6).map((number) => `h1.${number}`);
  const publishAll = (data) => edge.publish(...topics.map((topic) => ({ topic, data, key: `key-${data}` })));
  await publishAll(0);
  const hook = await createHook(t, cluster, "h1", ["--topic=h1.*"], () => sleep(100, 204));
  const load = traffic(t, [edge], publishAll);
  await load.more();
  await withoutLeader(topics[0], async () => {
    const last = await load.more();
    await until("deliveries of the next leader", () => hook.items(topics[0]).length >= last);
    hook.respond = () => 204;
  });
  const last = (await load.stop()).at(-1);
  for (const topic of topics) await receives(hook, topic, 1, last);
  await reaches(hook, { state: "ok", lag: 0, missed: 0 });
});

releaseTest("H2: a message waits for the 2xx of the one before it when the delivering leader is killed", async (t) => {
  const hook = await createHook(t, cluster, "h2", ["--topic=h2"], ({ body }) => (body.items[0].data === 3 ? never() : 204));
  await publish(cluster, "h2", 1, 6);
  await reaches(hook, { lag: 4 });
  const held = await until("the third request", () => hook.requests.find(({ body }) => body.items[0].data === 3));
  hook.respond = () => 500;
  await withoutLeader("h2", async () => {
    await until("the request to end with its sender", () => held.closed);
    await reaches(hook, { state: "failing", lag: 4 });
    const since = hook.requests.slice(hook.requests.indexOf(held));
    assert.deepEqual(new Set(since.map(({ headers }) => headers["webhook-id"])), new Set([held.headers["webhook-id"]]));
    hook.respond = () => 204;
    await receives(hook, "h2", 1, 6);
  });
});

test("H3: a failing topic and a dead endpoint hold up nobody, before and after the delivering leader is killed", async (t) => {
  const dead = await createHook(t, cluster, "h3-dead", ["--topic=h3.>"], never);
  const hook = await createHook(t, cluster, "h3", ["--topic=h3.>", "--parallel=1"], ({ body }) => (body.items[0].topic === "h3.good" ? 204 : 500));
  // At one request per second, a topic that had to queue behind these would wait longer than the test does.
  await edge.publish(...range(1, 600).map((data) => ({ topic: `h3.bad.${data}`, data })));
  await until("failures", () => hook.requests.length >= 10);
  const subscriber = (await edge.fetch(BACKEND, "tail", { topic: "h3.good" })).body.pipeThrough(new TextDecoderStream()).getReader();
  t.after(() => subscriber.cancel());
  let streamed = "";
  async function othersProceed(first, last) {
    const position = (await publish(cluster, "h3.good", first, last)).at(-1);
    while (!streamed.includes(`"position":"${position}"`)) streamed += (await subscriber.read()).value ?? assert.fail(streamed);
    await receives(hook, "h3.good", 1, last);
  }
  await othersProceed(1, 5);
  // The next leader inherits the healthy topic's backlog together with those of the failing ones.
  const { respond } = hook;
  hook.respond = (request) => (request.body.items[0].topic === "h3.good" ? never() : 500);
  await publish(cluster, "h3.good", 6);
  await until("a request in flight", () => hook.attempts("h3.good").at(-1).body.items[0].data === 6);
  hook.respond = respond;
  await withoutLeader("h3.good", () => othersProceed(7, 10));
  await reaches(hook, { state: "failing", lag: 600 });
  await reaches(dead, { lag: 610 });
});

test("settings, secrets and a backlog in history files survive the loss of all nodes", async (t) => {
  const hook = await createHook(t, cluster, "stored", ["--topic=stored", "--batch=50"]);
  await publish(cluster, "stored", 1, 5);
  await reaches(hook, { lag: 0 });
  const [{ secret }] = await cliJson(cluster, "hook", "rotate", "stored");
  await change(cluster, "pause", "stored");
  await publish(cluster, "stored", 6, 300);
  // A scrub moves the messages to files and the cursor to a checkpoint. The later ones are only in the log.
  await cluster.cli("cluster", "scrub");
  for (const node of nodes.slice(0, 3)) await until("history files", () => metric(node, "fanfare_history_disk_bytes"));
  await publish(cluster, "stored", 301, 310);

  await Promise.all(nodes.map((node) => node.kill("SIGKILL")));
  hook.requests.length = 0;
  await restart(cluster, ...nodes);
  await reaches(hook, { state: "paused", lag: 305 });
  await cluster.cli("hook", "resume", "stored");
  await receives(hook, "stored", 6, 310);
  assert.equal(hook.requests[0].body.items.length, 50);
  assert.ok(verifies(secret, hook.requests[0]));
});

releaseTest("without a majority, the list says that it is incomplete", async (t) => {
  await createHook(t, cluster, "waiting", ["--topic=waiting"]);
  await cluster.withoutQuorum(async () => {
    const failure = await until("an incomplete list", () => cluster.cli("hook", "list").then(() => false, (error) => error));
    assert.equal(failure.code, 1, failure.stderr);
    assert.match(failure.stdout + failure.stderr, /waiting.*did not respond/s);
  });
});

test("cluster status names a node with other push keys or dialect secrets", async (t) => {
  const differing = async () => (await remarks(cluster)).flatMap((text) => text.match(/^.* keys than [^.]+/) ?? []);
  assert.deepEqual(await differing(), []);
  const [web, odd] = [await webPushMock(), nodes[2]];
  t.after(() => web.close());
  await odd.kill();
  // Only this node serves Mercure, which is not a mistake.
  odd.env = { ...odd.env, ...web.env, FANFARE_CENTRIFUGO__SECRET: "another secret", FANFARE_MERCURE__PUBLISHER_SECRET: "m".repeat(32) };
  await restart(cluster, odd);
  await until("remarks of all nodes", async () => (await differing()).length >= 8);
  assert.deepEqual((await differing()).filter((text) => !text.startsWith("n3")),
    ["n1", "n2", "e1"].flatMap((name) => ["centrifugo", "push"].map((section) => `${name}: has different \`${section}\` keys than n3`)));
});
