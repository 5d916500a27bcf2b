// Pusher's webhooks, caused by pusher-js and verified by Pusher's server SDK.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { backend, connect, connectRaw } from "../dialects/pusher/app.js";
import { Endpoint, cliJson, hookStatus, leaderOf, metric, range, restart, startCluster, until } from "./support.js";

/** An app with its own endpoint. */
async function startApp(appId) {
  // The endpoint stays open until the nodes have stopped.
  const endpoint = await Endpoint.start({ after: (close) => closers.push(close) });
  const app = { appId, key: `${appId}-key`, secret: `${appId}-secret` };
  const verified = ({ headers, text }) => {
    const webhook = backend(cluster.edge, app).webhook({ headers, rawBody: text });
    assert.ok(webhook.isValid() && webhook.getTime() >= began, text);
    return webhook.getEvents();
  };
  // A new leader may repeat a request for stored events. An event that is stored twice has another body.
  const identity = (request) => (/^(channel|member)_/.test(request.body.events[0].name) ? request.text : request);
  const accepted = () => new Map(endpoint.requests.filter(({ status }) => status < 300).map((request) => [identity(request), request]));
  const events = () => [...accepted().values()].flatMap(verified);
  const keys = `app_id = "${appId}"\nkey = "${app.key}"\nsecret = "${app.secret}"`;
  return Object.assign(endpoint, {
    app,
    keys,
    events,
    toml: `[[pusher.apps]]\n${keys}\nwebhook_url = "${endpoint.url}"`,
    status: () => hookStatus(cluster, `$pusher.${appId}`),

    /** Returns a function that waits for the next events of a channel, and fails if there are any others. */
    expectation(channel, filter = (all) => all) {
      const expected = [];
      const received = () => filter(events().filter((event) => event.channel === channel));
      return async (...next) => {
        expected.push(...next.map((event) => ({ ...event, channel })));
        await until(`${JSON.stringify(next)} on ${channel}`, () => received().length >= expected.length);
        assert.deepEqual(received(), expected);
      };
    },
  });
}

const [began, closers] = [new Date(), []];
const [shop, counts, broken, late] = await Promise.all(["shop", "counts", "broken", "late"].map(startApp));
const cluster = await startCluster({
  toml: `
[pusher]
${late.keys}

${shop.toml}
watchlists = true

${counts.toml}
subscription_count = true
webhook_events = ["subscription_count", "member_removed"]

${broken.toml}
`,
});
after(() => closers.forEach((close) => close()));
const storage = cluster.nodes.slice(0, 3);
// The nodes create the hooks in the background, and a visit that ends before that is not reported.
for (const app of [shop, counts, broken]) await app.status();

const [OCCUPIED, VACATED] = [{ name: "channel_occupied" }, { name: "channel_vacated" }];
const added = (user_id) => ({ name: "member_added", user_id });
const removed = (user_id) => ({ name: "member_removed", user_id });
/** A leader change may repeat a request. */
const distinct = (events) => [...new Map(events.map((event) => [JSON.stringify(event), event])).values()];

async function subscribe(t, { app }, node, channel, user_id) {
  const client = connect(t, node, { app, member: { user_id } });
  await client.subscribe(channel);
  return client;
}

describe("in a healthy cluster", { concurrency: true }, () => {
  test("a channel with subscribers on all nodes is occupied and vacated once, and they get no counts", async (t) => {
    const channel = "private-App..orders.";
    const expect = shop.expectation(channel);
    await connect(t, cluster.edge, { app: shop.app, user: { id: "anna" } }).signIn();
    const clients = await Promise.all(cluster.nodes.map((node) => subscribe(t, shop, node, channel)));
    await expect(OCCUPIED);
    clients[0].pusher.disconnect();
    for (const { pusher } of clients.slice(1)) pusher.unsubscribe(channel);
    await expect(VACATED);
    assert.deepEqual(clients.flatMap(({ frames }) => frames.all).filter(({ event }) => event.endsWith("count")), []);
    assert.deepEqual(shop.events().filter((event) => event.channel.startsWith("#")), []);
  });

  test("a member with two connections is added and removed once, and its client events name it", async (t) => {
    const [channel, user_id] = ["presence-room", 'Zoë "Z"'];
    const expect = shop.expectation(channel);
    const tabs = await Promise.all([cluster.edge, storage[0]].map((node) => subscribe(t, shop, node, channel, user_id)));
    await expect(OCCUPIED, added(user_id));
    for (const { pusher } of tabs) {
      pusher.channel(channel).trigger("client-typing", { line: 1 });
      await expect({ name: "client_event", event: "client-typing", data: '{"line":1}', socket_id: pusher.connection.socket_id, user_id });
    }
    for (const { pusher } of tabs) pusher.unsubscribe(channel);
    await expect(removed(user_id), VACATED);
  });

  test("only an empty cache channel causes a cache miss", async (t) => {
    await backend(cluster.edge, shop.app).trigger("cache-full", "price", 1);
    for (const channel of ["cache-full", "cache-empty"]) await subscribe(t, shop, cluster.edge, channel);
    const misses = () => shop.events().filter(({ name }) => name === "cache_miss");
    await until("a cache miss", () => misses().length);
    assert.deepEqual(misses(), [{ name: "cache_miss", channel: "cache-empty" }]);
  });

  test("the subscription count covers all nodes, and an app gets only the events that it has chosen", async (t) => {
    const member = await subscribe(t, counts, cluster.edge, "presence-chosen", "ben");
    const expect = counts.expectation("cache-scores");
    const clients = [];
    const expectCount = () => expect({ name: "subscription_count", subscription_count: clients.length });
    for (const node of cluster.nodes) {
      clients.push(await subscribe(t, counts, node, "cache-scores"));
      await expectCount();
    }
    while (clients.length > 0) {
      clients.pop().pusher.disconnect();
      await expectCount();
    }
    member.pusher.disconnect();
    await counts.expectation("presence-chosen")(removed("ben"));
  });

  test("a failing endpoint later gets the stored events, and each other event is delivered or counted as dropped", async (t) => {
    const [channel, node] = ["private-flood", cluster.edge];
    broken.respond = () => 410;
    // Each connection may send ten events at once. Together they exceed the queue's 4 MiB.
    for (const number of range(1, 8)) {
      const client = await connectRaw(t, node, { app: broken.app });
      await client.subscribe(channel, { auth: client.sign(channel) });
      for (const index of range(1, 10)) client.send({ event: `client-${number}-${index}`, channel, data: "x".repeat(60_000) });
      client.send({ event: "pusher:unsubscribe", data: { channel } });
      await client.ping();
    }
    await subscribe(t, broken, node, "waiting");
    await until("the failure in the hook's status", async () => (await broken.status()).last_error?.includes("410"));
    broken.respond = () => 200;
    await broken.expectation("waiting")(OCCUPIED);
    await until("the newest event", () => broken.requests.some(({ body, status }) => status === 200 && body.events.at(-1).event === "client-8-10"));
    const dropped = await metric(node, "fanfare_pusher_webhook_events_dropped_total");
    assert.ok(dropped > 0);
    assert.equal(broken.events().filter(({ name }) => name === "client_event").length + dropped, 80);
  });
});

test("a leader that is killed loses no stored event, and its subscribers are reported as gone", async (t) => {
  const channel = "presence-doomed";
  const leader = await leaderOf(cluster, `$members.pusher.shop.${channel}`);
  shop.respond = () => 503;
  const client = await connectRaw(t, leader, { app: shop.app });
  await client.join(channel, { user_id: "cem" });
  await client.subscribe("doomed");
  const wasTried = (name) => shop.requests.some(({ body }) => body.events[0].channel === name);
  await until("the first attempts", () => [channel, "doomed"].every(wasTried));
  await leader.kill();
  shop.respond = () => 200;
  await shop.expectation(channel, distinct)(OCCUPIED, added("cem"), removed("cem"), VACATED);
  await shop.expectation("doomed", distinct)(OCCUPIED, VACATED);
  await restart(cluster, leader);
});

test("while settings differ, events wait, and the hook is deleted once no node needs it", async (t) => {
  const configure = async (nodes, url) => {
    await Promise.all(nodes.map((node) => node.kill()));
    for (const node of nodes) node.env = { ...node.env, FANFARE_PUSHER__WEBHOOK_URL: url };
    await restart(cluster, ...nodes);
  };
  // The command fails while a shard has no leader.
  const hasNoHook = () => cliJson(cluster, "hook", "list").then((hooks) => hooks.every(({ name }) => name !== "$pusher.late"), () => false);
  await until("a list without the hook", hasNoHook);
  await configure([cluster.edge], late.url);
  const { pusher } = await subscribe(t, late, cluster.edge, "news");
  await until("an error that names the setting", async () => (await late.status()).last_error?.includes("webhook_url"));
  pusher.disconnect();
  await configure(storage, late.url);
  await late.expectation("news", (events) => events.slice(0, 1))(OCCUPIED);
  await configure(cluster.nodes, undefined);
  await until("the deletion of the hook", hasNoHook);
  assert.ok(await shop.status());
});
