// What a logout does to subscriptions, and to messages that were received but not yet handed to the application.

import assert from "node:assert/strict";
import { test } from "node:test";
import { members, who } from "../src/presence.js";
import { tabs } from "../src/tabs.js";
import { fakeServer } from "../src/testing.js";
import { eventually, session } from "./users.js";

let browsers = 0;
const numbers = (count) => Array.from({ length: count }, (_, index) => index + 1);

function open(t, { via = "ws", shared = false, count = 3, wrap = (fetch) => fetch } = {}) {
  t.mock.method(console, "error", () => {});
  const server = fakeServer({ keep: 5000, auth: { anonymous: { subscribe: ["news"] } } });
  for (const topic of ["chat", "news"]) for (const number of numbers(count)) server.publish(topic, number);
  const app = session(t, server, {
    user: "anna", rooms: ["chat", "room.*"], transports: [via], fetch: wrap(server.options.fetch), timeout: 600e3, ...(shared && { share: tabs(++browsers) }),
  });
  /** Subscribes with a handler that is busy with the first message until `resume()`. `seen` also gets gaps and the error. */
  const slow = async (topic, options) => {
    const seen = [];
    let resume;
    const busy = new Promise((done) => (resume = done));
    const subscription = app.client.subscribe(topic, ({ data }) => (seen.push(data), busy), { from: "first", gap: () => seen.push("gap"), ...options });
    const ended = subscription.done.catch(({ code }) => seen.push(code));
    await eventually(() => seen, [1]);
    await server.settled();
    return { seen, resume, ended };
  };
  return { server, app, slow };
}

for (const via of ["ws", "sse", "poll"]) for (const shared of [false, true]) {
  const name = shared ? `${via} with tabs` : via;

  test(`${name}: after a logout a slow handler gets all public messages, and no more private ones`, async (t) => {
    const { server, app, slow } = open(t, { via, shared }), saved = new Map();
    const store = { getItem: (key) => saved.get(key), setItem: (key, value) => saved.set(key, value) };
    const [chat, news] = [await slow("chat", { keep: "chat", store }), await slow("news")];
    server.trim("news");
    await app.change({ user: "" });
    await app.change({ user: "ben", rooms: [] });
    server.publish("news", 4);
    for (const { resume } of [chat, news]) resume();

    await chat.ended;
    assert.deepEqual(chat.seen, [1, "unauthenticated"]);
    await eventually(() => news.seen, [1, 2, 3, 4]);
    await eventually(() => saved.get("chat"), "7-1");
  });

  test(`${name}: private subscriptions have ended after a logout, even if the next user may read them`, async (t) => {
    const { app } = open(t, { via, shared }), ended = [];
    for (const topic of ["room.1", "news", "room.2", "room.3"]) {
      const subscription = app.client.subscribe(topic, () => {});
      subscription.done.catch(() => ended.push(topic));
      await subscription.ready;
    }
    await app.change({ user: "" });
    assert.deepEqual(ended.sort(), ["room.1", "room.2", "room.3"]);
    await app.change({ user: "ben" });
    assert.equal(ended.length, 3);
  });
}

for (const via of ["ws", "sse", "poll"]) {
  test(`${via}: subscriptions that are paused for a slow handler are checked too`, async (t) => {
    const { app, slow } = open(t, { via, count: 2500 });
    const [chat, news] = [await slow("chat"), await slow("news")];
    await app.change({ user: "" });
    await app.change({ user: "ben" });
    for (const { resume } of [chat, news]) resume();
    await eventually(() => chat.seen, [1, "unauthenticated"]);
    await eventually(() => news.seen, numbers(2500));
  });

  for (const [rooms, expected] of [[["chat"], [1, 2, 3]], [[], [1, "forbidden"]]]) {
    test(`${via}: after an offline logout, messages wait for a node to check a user who may read [${rooms}]`, async (t) => {
      const { server, app, slow } = open(t, { via });
      const chat = await slow("chat");
      server.stop();
      await app.change({ user: "" });
      chat.resume();
      await app.change({ user: "ben", rooms });
      await server.settled();
      assert.deepEqual(chat.seen, [1]);

      server.start();
      app.client.retry();
      await eventually(() => chat.seen, expected);
    });
  }
}

for (const [user, code] of [["", "unauthenticated"], [null, "signed_out"], ["ben", "user_changed"]]) {
  test(`a loop gets ${code} instead of the previous user's messages`, async (t) => {
    const { server, app } = open(t), items = app.client.items("chat", { from: "first" });
    assert.equal((await items.next()).value.data, 1);
    await server.settled();
    await app.change({ user }).catch(() => {});
    await assert.rejects(items.next(), { code });
  });

  test(`a page and a member list that arrive after the user has left fail with ${code}`, async (t) => {
    let respond, responses = 0;
    const delay = new Promise((done) => (respond = done));
    const { app } = open(t, { wrap: (fetch) => (...request) => fetch(...request).then((response) => (responses++, delay.then(() => response))) });
    const refused = [app.client.page("chat"), who(app.client, "chat")].map((result) => assert.rejects(result, { code }));
    await eventually(() => responses, 2);
    await app.change({ user }).catch(() => {});
    respond();
    await Promise.all(refused);
  });
}

test("a subscription that was refused before the logout drops what its handler has not got yet", async (t) => {
  const { app, slow } = open(t);
  const chat = await slow("chat");
  await app.change({ rooms: [] });
  await eventually(() => console.error.mock.callCount(), 1);
  await app.change({ user: "" });
  chat.resume();
  await chat.ended;
  assert.deepEqual(chat.seen, [1, "forbidden"]);
});

test("a slow follower of a member list gets no more changes after a logout", async (t) => {
  const { server, app } = open(t), counts = [];
  let resume;
  const busy = new Promise((done) => (resume = done));
  const list = members(app.client, "chat", ({ count }) => (counts.push(count), busy));
  await list.ready;
  server.join("chat", { member: "carl" });
  await server.settled();
  await app.change({ user: "" });
  resume();
  await assert.rejects(list.done, { code: "unauthenticated" });
  assert.deepEqual(counts, [0]);
});

for (const via of ["ws", "sse", "poll"]) for (const client of ["with a token", "with tabs", "without a token yet"]) {
  test(`${via} ${client}: a logout checks subscriptions whose \`from\` function is still running`, async (t) => {
    const { app } = open(t, { via, shared: client === "with tabs" }), seen = { chat: [], news: [] };
    let finishLoading;
    const loaded = new Promise((done) => (finishLoading = done));
    for (const topic of ["chat", "news"]) {
      app.client.subscribe(topic, ({ data }) => seen[topic].push(data), { from: () => loaded }).done.catch(({ code }) => seen[topic].push(code));
    }
    if (client !== "without a token yet") await app.change({ user: "anna" });
    await app.change({ user: "" });
    assert.deepEqual(seen, { chat: ["unauthenticated"], news: [] });
    await app.change({ user: "ben" });
    finishLoading("7-1");
    await eventually(() => seen, { chat: ["unauthenticated"], news: [2, 3] });
  });
}

test("a public subscription whose `from` function returns during an offline logout starts at that position", async (t) => {
  const { server, app } = open(t), seen = [];
  let finishLoading;
  app.client.subscribe("news", ({ data }) => seen.push(data), { from: () => new Promise((done) => (finishLoading = done)) });
  await app.change({ user: "anna" });
  server.stop();
  await app.change({ user: "" });
  finishLoading("7-1");
  server.start();
  app.client.retry();
  await eventually(() => seen, [2, 3]);
  server.publish("news", 4);
  await eventually(() => seen, [2, 3, 4]);
});
