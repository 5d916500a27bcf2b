// Subscribers while nodes crash, restart and lose their majority, and the tests that need the hub's topic for themselves.

import assert from "node:assert/strict";
import { test } from "node:test";
import { RESTARTS, balance, range, releaseTest, startCluster, traffic, until } from "../harness.js";
import { flood, SHORT_WRITE_TIMEOUT } from "../operator.js";
import { assertExact, assertHas } from "../outcomes.js";
import { startBrowser } from "./browser.js";
import { assertRetryLater, bearer, hubUrl, post, publish, PUBLISHER, stream, subscribe, toml, typed, V0 } from "./hub.js";
import { assertResumedAt } from "./streams.js";
import { ROOT } from "./subscriptions.js";

const browser = await startBrowser();
const { nodes, edge, addEdge, cli, restartEach, withoutQuorum } = await startCluster({ toml, env: browser.env });
// This node publishes no subscription events, so its first subscribers find a hub without any update.
const stable = await addEdge({ env: { FANFARE_MERCURE__SUBSCRIPTIONS: "false" } });
const token = V0.token("subscribe", ["*"]);

for (const { signal, fault, declare } of RESTARTS) {
  declare(`an EventSource gets every acked update once and in order through ${fault}`, async (t) => {
    const tab = await browser.open(t);
    const topic = `https://faults.example/${signal}`;
    async function start(balancer) {
      const readers = [
        await tab.subscribe("EventSource", hubUrl(balancer, { topic, authorization: token })),
        await subscribe(t, balancer, { match_urlpattern: "https://faults.example/:signal" }, token),
      ];
      for (const reader of readers) await reader.next(typed("$cursor"));
      return readers;
    }
    const gate = await balance(t, [stable]);
    const readers = [...(await start(gate)), ...(await start(stable))];

    // The first two subscribers are cut off before the first update, and return after the last.
    const acked = await gate.offline(async () => {
      const moving = (await Promise.all(nodes.map(async (node) => start(await balance(t, [node, stable]))))).flat();
      const plain = await stream(t, edge, { topic });
      const load = traffic(t, nodes, (data, node) => publish(node, { topic, data, id: `urn:${signal}:${data}`, private: "on" }, PUBLISHER, `${signal}:${data}`));
      await load.more();
      await restartEach(signal, () => load.more());
      await plain.ends();
      assert.equal(plain.response.complete, signal === "SIGTERM");
      for (const reader of moving) await reader.next(typed("error"));
      readers.push(...moving);
      return load.stop();
    });

    for (const reader of readers) {
      assertExact((await reader.through(acked.at(-1))).map(Number), acked);
      assert.deepEqual(reader.all.filter(typed("$gap")), []);
    }
  });
}

releaseTest("without a majority, subscribers are asked to retry, and later miss nothing", async (t) => {
  const topic = "outage";
  const lastEventID = await publish(edge, { topic, data: 1 });
  await publish(edge, { topic, data: 2 });
  const reader = await withoutQuorum(async (survivor) => {
    const [refused, { status }] = await Promise.all([stream(t, edge, { topic }), post(survivor, { topic: "unstored" })]);
    await assertRetryLater(refused);
    assert.ok([503, 504].includes(status), `${status}`);
    // A node that starts now cannot become ready.
    await survivor.kill();
    await survivor.start();
    const [early, response] = await Promise.all([stream(t, survivor, { topic }, { Origin: browser.origin }), post(survivor, { topic: "unstored" })]);
    await assertRetryLater(early);
    assertHas(early.headers, { "access-control-allow-origin": browser.origin, "access-control-allow-credentials": "true" });
    assert.equal(response.status, 503);
    return subscribe(t, survivor, { topic, lastEventID });
  });
  await publish(edge, { topic, data: 3 });
  assert.deepEqual(await reader.through(3), ["2", "3"]);
});

test("a subscription ends when its node dies, or when its subscriber does not read", async (t) => {
  const [doomed, impatient] = await Promise.all([addEdge(), addEdge({ env: SHORT_WRITE_TIMEOUT })]);
  const watcher = await subscribe(t, edge, { topic: [`${ROOT}/orphan/{id}`, `${ROOT}/flood/{id}`] }, token);
  const announced = (topic, active) =>
    watcher.next(({ type, data }) => type === "message" && JSON.parse(data).topic === topic && JSON.parse(data).active === active, 120_000);
  await stream(t, doomed, { topic: "orphan" });
  await announced("orphan", true);
  await doomed.kill();

  const slow = await stream(t, impatient, { topic: "flood" });
  slow.response.pause();
  await flood(impatient, (data) => publish(edge, { topic: "flood", data }));
  slow.response.resume();
  await slow.ends();
  for (const topic of ["flood", "orphan"]) await announced(topic, false);
  assert.equal(watcher.all.filter(typed("message")).length, 4);
  assertHas(await (await fetch(`${edge.url}${ROOT}/orphan`, { headers: bearer(token) })).json(), { subscriptions: [] });
});

test("updates beyond the retention are reported as a gap, and the rest follows", async (t) => {
  const hub = async () => (await edge.call("topics", { prefix: "mercure.updates" }))[0].topics[0];
  const topic = "short";
  const ids = [];
  for (const data of range(1, 30)) ids.push(await publish(edge, { topic, data }));
  assertHas((await hub()).rules, { retain_count: 100_000, retain_bytes: 8 << 20, retain_age: "1d" });
  await cli("topic", "set", "mercure.updates", "--retain-count", "20");
  await publish(edge, { topic, data: 31 });
  await until("the rule to apply", async () => (await hub()).messages <= 20);

  // A new node has nothing in its cache.
  const reader = await stream(t, await addEdge(), { topic }, { "Last-Event-ID": ids[0] });
  assertResumedAt(reader, "earliest");
  const gap = await reader.next();
  assert.deepEqual([gap.type, JSON.parse(gap.data).reason], ["$gap", "trimmed"]);
  // Subscription events take some of the 20 places.
  const rest = (await reader.through(31)).map(Number);
  assert.ok(rest[0] > 11 && rest[0] < 31, `${rest}`);
  assert.deepEqual(rest, range(rest[0], 31));
});
