// Push notifications in a whole cluster: the routes, what is pushed, the trace, and failing nodes.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { removalTests } from "./push/removal.js";
import { routeTests } from "./push/routes.js";
import { ORIGIN, receives, startShop, titles, userToken } from "./push/shop.js";
import { BACKEND, leaderOf, range, releaseTest, restart, until } from "./support.js";

const shop = await startShop();
const { cluster, notify, post, postOnce, register, registered, traced } = shop;
const numbers = (first, last) => range(first, last).map(String);

describe("a healthy cluster", { concurrency: true }, () => {
  routeTests(shop);
  removalTests(shop);

  test("only the notification of a later message is pushed, after the topic's delay", async () => {
    const topic = "later.food";
    await shop.pushAfter(topic, "2s");
    await notify(topic, "earlier");
    const device = await register("eater", [topic]);
    await cluster.edge.publish({ topic, data: { order: 7 } }, { topic, data: "text" });
    const began = Date.now(), position = await notify(topic, { title: "Food", url: "/orders/7" });
    await receives(device, "Food");
    const [{ body, headers, at }] = device.requests;
    assert.deepEqual(body, { web_push: 8030, notification: { title: "Food", navigate: `${ORIGIN}/orders/7`, tag: headers.topic, data: { topic, position } } });
    // This is a lower bound, which a slow machine cannot break.
    assert.ok(at - began >= 2000, `pushed after ${at - began} ms`);
    const event = await traced("eater", "push_sent", "sent");
    assert.deepEqual([event.topic, event.position, event.transport, event.client], [topic, position, "web", device.id]);
  });

  test("what a user has seen or published is pushed only to others, and what has expired to nobody", async () => {
    const topic = "later.chat", anna = userToken("anna");
    const [phone, laptop, ben] = await Promise.all(["anna", "anna", "ben"].map((user) => register(user, [topic])));
    const head = await notify(topic, "1", "2");
    assert.equal((await post("push/seen", anna, { topic, position: `${head}000` })).status, 204);
    await notify(topic, { title: "brief", ttl: 1 });
    await post(`publish?topic=${topic}`, anna, { notification: { title: "own" } }, { "content-type": "application/json" });
    await notify(topic, "last");
    await shop.pushAfter(topic, "2s");
    for (const device of [phone, laptop, ben]) await receives(device, "last");
    assert.deepEqual([phone, laptop, ben].map(titles), [["last"], ["last"], ["1", "2", "own", "last"]]);
    await traced("anna", "push_skipped", "seen");
    await traced("ben", "push_skipped", "expired");
  });

  test("the trace shows why pushes failed, and never an address", async () => {
    const device = await register("unlucky", ["now.unlucky"]), statuses = [503, 403, 410];
    device.respond = () => statuses.shift();
    await notify("now.unlucky", "1", "2");
    await traced("unlucky", "push_failed", "gone");
    // A trace leaves out the nodes that do not respond in time.
    const printed = await until("the printed trace", () => cluster.cli("trace", "unlucky").then((text) => /push_failed .* gone/.test(text) && text));
    assert.match(printed, /push_failed .* retried .*503.*\n.*push_failed .* dropped .*403.*\n.*push_failed .* gone/);
    assert.doesNotMatch(printed, /\/send\//);
    await until("the device to be removed", async () => (await registered("unlucky")).length === 0);
  });
});

test("P1: every notification is handed over in order when the leader is killed", async () => {
  const topic = "now.failover", devices = await Promise.all(numbers(1, 5).map((n) => register(`user${n}`, [topic])));
  await notify(topic, ...numbers(1, 12));
  for (const device of devices) await receives(device, "12");
  const leader = await leaderOf(cluster, topic);
  // The leader dies while a request is in flight, which the provider has not accepted.
  devices[0].respond = () => {
    devices[0].respond = undefined;
    return leader.kill().then(() => "reset");
  };
  await notify(topic, ...numbers(13, 16));
  await leader.exited;
  const late = await register("late", [topic]);
  await notify(topic, ...numbers(17, 20));
  for (const device of [...devices, late]) await receives(device, "20");
  await restart(cluster, leader);
  for (const device of devices) assert.deepEqual(titles(device), numbers(1, 20));
  assert.deepEqual(titles(late), numbers(17, 20));
  assert.equal(new Set(devices[0].requests.map(({ headers }) => headers.topic)).size, 20, "a repeat has the same collapse key");
});

releaseTest("P2: a failing device delays no other, and gets the newest notifications after the leader is killed", async () => {
  const topic = "now.outage";
  const [failing, hanging, healthy] = await Promise.all(["failing", "hanging", "healthy"].map((user) => register(user, [topic])));
  failing.respond = () => 503;
  hanging.respond = () => new Promise(() => {});
  await notify(topic, ...numbers(1, 2));
  await receives(healthy, "2");
  assert.doesNotMatch(await cluster.cli("trace", "hanging"), /push_failed/, "the hanging request has not timed out yet");
  await notify(topic, ...numbers(3, 12), { title: "cooking", tag: "order" }, { title: "arrived", tag: "order" });
  await receives(healthy, "arrived");
  assert.deepEqual(titles(healthy), [...numbers(1, 12), "cooking", "arrived"]);
  const leader = await leaderOf(cluster, topic);
  await leader.kill();
  // The device also fails at the next leader, so it is being retried whatever the old one had committed.
  const attempts = failing.requests.length;
  await until("two more attempts", () => failing.requests.length >= attempts + 2);
  failing.respond = hanging.respond = undefined;
  await receives(failing, "arrived");
  await restart(cluster, leader);
  assert.deepEqual(titles(failing), [...numbers(4, 12), "arrived"]);
});

releaseTest("without a majority, registrations and revocations fail until they are repeated", async () => {
  const device = await register("patient", ["now.patient"]), user = userToken("patient");
  const [registration, revocation] = await cluster.withoutQuorum(() => Promise.all([
    postOnce("push/device", user, { topics: ["now.impatient"], ...device.address }),
    postOnce("revoke", BACKEND, { subject: "patient" }),
  ]));
  assert.equal(registration.code, "not_ready");
  assert.ok(revocation.status >= 500, revocation.detail);
  assert.equal((await shop.revoke({ subject: "patient" })).status, 200);
  assert.deepEqual(await registered("patient"), []);
});
