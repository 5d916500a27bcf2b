// Receipts and registrations against the fake node, with stubs of the browser's APIs. tests/outbound has those in Chromium.

import assert from "node:assert/strict";
import { test } from "node:test";
import { feed } from "../src/feed.js";
import { disablePush, enablePush } from "../src/push.js";
import { foldStore } from "../src/stores.js";
import { fakeServer } from "../src/testing.js";
import { eventually, session } from "./users.js";

const NOTE = { notification: { title: "Hi" } };
const GONE = { status: 400, code: "invalid_argument", field: "web.endpoint" };

/** Anna's client in a page. `posted` has the bodies that the push routes accepted, and `failed` counts those lost while `offline`. */
function setUp(t, options) {
  const page = { server: fakeServer(), posted: [], failed: 0, subscribed: 0, gone: [], offline: false, subscription: null, providers: { web: { key: "a-_b" } } };
  const pushManager = {
    getSubscription: async () => page.subscription,
    subscribe: async () => (page.subscription = { endpoint: ++page.subscribed, unsubscribe: async () => (page.subscription = null) }),
  };
  const registration = { active: true, pushManager }, register = async () => registration, stored = new Map();
  const globals = {
    window: new EventTarget(),
    document: { hidden: false },
    navigator: { serviceWorker: Object.assign(new EventTarget(), { register, getRegistration: register }) },
    localStorage: { getItem: (key) => stored.get(key), setItem: (key, value) => stored.set(key, value) },
    PushManager: {},
    Notification: { permission: "granted", requestPermission: t.mock.fn(async () => "denied") },
    reportError() {},
  };
  for (const [name, value] of Object.entries(globals)) Object.defineProperty(globalThis, name, { value, configurable: true });
  const fetch = async (url, init) => {
    if (url.endsWith("/push")) return Response.json(page.providers);
    if (!url.includes("/push/")) return page.server.options.fetch(url, init);
    if (page.offline) throw new TypeError(`failure ${++page.failed}`);
    if (page.refusal) return Response.json(page.refusal, { status: page.refusal.status });
    const body = JSON.parse(init.body);
    if (body.topics?.length && page.gone.includes(body.web.endpoint)) return Response.json(GONE, GONE);
    page.posted.push(body);
    return new Response(null, { status: 204 });
  };
  const { client, change } = session(t, page.server, { user: "anna", rooms: [], fetch, ...options });
  return Object.assign(page, {
    client, change, registration,
    async publish(topic, ...all) {
      for (const data of all) page.server.publish(topic, data);
      await page.server.settled();
    },
    show() {
      document.hidden = false;
      window.dispatchEvent(new Event("visibilitychange"));
    },
    receipts: () => page.posted.map(({ topic, position }) => `${topic} ${position}`),
  });
}

test("a burst gets one receipt, for the last notification whose handler returned", async (t) => {
  const { client, publish, receipts } = setUp(t);
  await client.subscribe("other", () => {}).ready;
  await client.subscribe("news", async ({ data }) => assert.ok(!data?.fails), { seen: true }).ready;
  await publish("other", NOTE);
  await publish("news", NOTE, JSON.stringify(NOTE), { ...NOTE, fails: true }, "text", null);
  await eventually(receipts, ["news 7-2"]);
});

test("a notification that arrives as bytes gets a receipt", async (t) => {
  const { client, publish, receipts } = setUp(t);
  await client.subscribe("news", ({ data }) => assert.ok(data instanceof Uint8Array), { seen: true }).ready;
  await publish("news", new TextEncoder().encode(JSON.stringify(NOTE)), Uint8Array.of(255));
  await eventually(receipts, ["news 7-1"]);
});

test("a hidden page reports once it is shown, except for ended subscriptions and earlier users", async (t) => {
  const { client, change, publish, receipts, show } = setUp(t);
  const all = ["ended", "earlier", "news"].map((topic) => client.subscribe(topic, () => {}, { seen: true }));
  for (const { ready } of all) await ready;
  document.hidden = true;
  await publish("earlier", NOTE);
  await change({ user: "" });
  await change({ user: "ben" });
  await publish("ended", NOTE);
  await publish("news", NOTE, NOTE);
  all[0].close();
  show();
  await eventually(receipts, ["news 7-2"]);
});

test("after an outage, only the newest receipt is sent", async (t) => {
  const page = Object.assign(setUp(t), { offline: true });
  await page.client.subscribe("news", () => {}, { seen: true }).ready;
  await page.publish("news", NOTE);
  await eventually(() => page.failed > 0, true);
  await page.publish("news", NOTE);
  const { failed } = page;
  await eventually(() => page.failed > failed, true);
  page.offline = false;
  await eventually(page.receipts, ["news 7-2"]);
});

test("feeds of topics and patterns report only while they have a listener", async (t) => {
  const { client, publish, receipts } = setUp(t);
  const feeds = ["left", "gone.*", "news", "room.*"].map((topic) => feed(client, topic, { seen: true }));
  const stops = feeds.map((list) => list.subscribe(() => {}));
  await eventually(() => feeds.every((list) => list.get().state === "live"), true);
  for (const stop of stops.slice(0, 2)) stop();
  for (const topic of ["left", "gone.1", "news", "room.1"]) await publish(topic, NOTE);
  await eventually(receipts, ["news 7-1", "room.1 7-1"]);
});

test("folds of topics and patterns report only while they have a listener", async (t) => {
  const { client, publish, receipts } = setUp(t), subscribe = t.mock.method(client, "subscribe");
  const folds = ["left", "gone.*", "news", "room.*"].map((topic) => foldStore(client, topic, "first", { current: (count) => count + 1 }, 0, undefined, true));
  const stops = folds.map((fold) => fold.subscribe(() => {}));
  for (const { result } of subscribe.mock.calls) await result.ready;
  for (const stop of stops.slice(0, 2)) stop();
  for (const topic of ["left", "gone.1", "news", "room.1"]) await publish(topic, NOTE);
  await eventually(receipts, ["news 7-1", "room.1 7-1"]);
});

test("a loop reports a notification when it asks for the next item", async (t) => {
  const { client, publish, receipts } = setUp(t);
  for (const [topic, seen] of [["other", false], ["news", true]]) {
    await publish(topic, NOTE, NOTE);
    for await (const { position } of client.items(topic, { from: "earliest", seen })) if (position === "7-2") break;
  }
  await eventually(receipts, ["news 7-1"]);
});

test("enablePush says why it did not register, and prompts only if asked to", async (t) => {
  const page = Object.assign(setUp(t), { providers: {} }), enable = (options) => enablePush(page.client, ["news"], options);
  t.mock.method(console, "warn", () => {});
  await assert.rejects(enablePush(page.client, "news"), { code: "invalid_argument", field: "topics" });
  assert.equal(await enable(), "unsupported");
  Notification.permission = "default";
  assert.equal(await enable({ ask: false }), "default");
  const asked = enable();
  assert.equal(Notification.requestPermission.mock.callCount(), 1, "it prompts during the click");
  assert.equal(await asked, "denied");
  delete navigator.serviceWorker;
  assert.equal(await enable(), "unsupported");
  await disablePush(page.client);
  assert.deepEqual(page.posted, []);
});

test("the last call decides the topics, which the token function gets until push is disabled", async (t) => {
  const token = t.mock.fn(() => "token"), page = Object.assign(setUp(t, { token }), { offline: true });
  const named = () => page.client.refreshToken().then(() => token.mock.calls.at(-1).arguments[1].topics);
  const calls = [["a"], ["b", "c"]].map((topics) => enablePush(page.client, topics));
  await eventually(() => page.failed > 0, true);
  page.offline = false;
  assert.deepEqual(await Promise.all(calls), ["enabled", "enabled"]);
  assert.deepEqual(await named(), ["b", "c"]);
  await disablePush(page.client);
  assert.deepEqual([await named(), page.subscription], [[], null]);
  assert.deepEqual(page.posted.map(({ topics }) => topics), [["a"], ["b", "c"], []]);
});

for (const [cause, cancel] of [["disablePush", ({ client }) => disablePush(client)], ["a logout", ({ change }) => change({ user: "" })]]) {
  test(`${cause} cancels a registration that waits for the network`, async (t) => {
    const page = Object.assign(setUp(t), { offline: true }), enabling = enablePush(page.client, ["news"]);
    await eventually(() => page.failed > 0, true);
    await cancel(page);
    page.offline = false;
    assert.equal(await enabling, "default");
    assert.deepEqual(page.posted, []);
  });
}

test("an API key that may not use the push routes is not replaced", async (t) => {
  const token = t.mock.fn(() => "ffk_key"), page = setUp(t, { token, timeout: 3e3 });
  page.refusal = { status: 401, code: "unauthenticated", advice: "reauthenticate" };
  await assert.rejects(enablePush(page.client, ["news"]), { code: "unauthenticated" });
  assert.equal(token.mock.callCount(), 1);
});

test("disablePush ends the subscription after the session has ended", async (t) => {
  const page = setUp(t);
  await enablePush(page.client, ["news"]);
  await assert.rejects(page.change({ user: null }), { code: "signed_out" });
  await disablePush(page.client);
  assert.equal(page.subscription, null);
});

test("a subscription that its push service has dropped is replaced, once for each call", async (t) => {
  const page = setUp(t);
  await enablePush(page.client, ["news"]);
  page.gone = [1];
  assert.equal(await enablePush(page.client, ["news"]), "enabled");
  assert.deepEqual(page.posted.at(-1), { topics: ["news"], web: { endpoint: 2 } });
  page.gone = [2, 3, 4];
  await assert.rejects(enablePush(page.client, ["news"]), { field: "web.endpoint" });
  assert.equal(page.subscribed, 3);
});

test("a changed subscription is registered by the page whose call still decides", async (t) => {
  const page = setUp(t);
  const change = () => {
    page.subscription = null;
    navigator.serviceWorker.dispatchEvent(new MessageEvent("message", { data: "fanfare-push-changed" }));
  };
  await enablePush(page.client, ["news"]);
  change();
  await eventually(() => page.posted.at(-1), { topics: ["news"], web: { endpoint: 2 } });
  await enablePush(page.client, ["news"]);
  localStorage.setItem("fanfare-push-call", "of another tab");
  change();
  await enablePush(page.client, ["sport"]);
  assert.deepEqual(page.posted.map(({ topics }) => `${topics}`), ["news", "news", "news", "sport"]);
});

const never = () => new Promise(() => {});

for (const [api, hang] of Object.entries({
  register: (t) => t.mock.method(navigator.serviceWorker, "register", never),
  statechange: (t) => t.mock.method(navigator.serviceWorker, "register", async () => ({ installing: new EventTarget() })),
  getSubscription: (t, { pushManager }) => t.mock.method(pushManager, "getSubscription", never),
  subscribe: (t, { pushManager }) => t.mock.method(pushManager, "subscribe", never),
})) {
  test(`enablePush rejects if ${api} hangs, and the next call is not blocked`, async (t) => {
    const page = setUp(t, { timeout: 1e3 }), { mock } = hang(t, page.registration);
    await assert.rejects(enablePush(page.client, ["news"]), { code: "unreachable", message: /the browser/ });
    mock.restore();
    assert.equal(await enablePush(page.client, ["news"]), "enabled");
  });
}

test("disablePush removes the device although the browser hangs", async (t) => {
  const page = setUp(t);
  await enablePush(page.client, ["news"]);
  page.subscription.unsubscribe = page.registration.pushManager.getSubscription = never;
  await disablePush(page.client);
  assert.deepEqual(page.posted.at(-1).topics, []);
});
