// Lists, folds and members while permissions change and users log in and out. The stores are those behind the React hooks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { feed } from "../src/feed.js";
import { foldStore, presenceStore } from "../src/stores.js";
import { fakeServer } from "../src/testing.js";
import { eventually, session } from "./users.js";

const concatenate = { current: (text, item) => text + (item.type === "gap" ? "[gap]" : item.data) };

function open(t, via, rooms) {
  t.mock.method(console, "error", () => {});
  const server = fakeServer({ auth: { anonymous: { subscribe: ["news"] } } });
  const app = session(t, server, { user: "anna", rooms, transports: [via] });
  /** A list and a fold of one topic. `shown` gives the state of the list, its rows, and the fold. */
  const show = (topic) => {
    const [list, fold] = [feed(app.client, topic), foldStore(app.client, topic, "first", concatenate, "")];
    const leave = list.subscribe(() => {});
    fold.subscribe(() => {});
    return { list, leave, shown: () => [list.get().state, list.get().rows.map(({ data }) => data).join(""), fold.get()] };
  };
  const present = (me) => {
    const store = presenceStore(app.client, "chat");
    store.subscribe(() => {});
    store.join("me", me);
    return { store, here: () => [store.get().state, store.get().members.map(({ id }) => id).join(), store.get().error?.code] };
  };
  return { server, app, show, present };
}

for (const via of ["ws", "sse", "poll"]) {
  test(`${via}: a refused topic appears with the next token, and continues from its position after a removal`, async (t) => {
    const { server, app, show, present } = open(t, via, []);
    server.publish("chat", "a");
    const { shown } = show("chat");
    const { here } = present({});
    await eventually(shown, ["refused", "", ""]);
    await eventually(here, ["failed", "", "forbidden"]);

    await app.change({ rooms: ["chat"] });
    await eventually(shown, ["live", "a", "a"]);
    await eventually(here, ["live", "anna", undefined]);

    await app.change({ rooms: [] });
    await eventually(here, ["failed", "", "forbidden"]);
    server.publish("chat", "b");
    await eventually(shown, ["refused", "a", "a"]);

    await app.change({ rooms: ["chat"] });
    await eventually(shown, ["live", "ab", "ab"]);
    await eventually(here, ["live", "anna", undefined]);
  });

  test(`${via}: a fold reports a refusal, and that it is over`, async (t) => {
    const { app } = open(t, via, []);
    const errors = [];
    foldStore(app.client, "chat", "first", concatenate, "", (error) => errors.push(error?.code)).subscribe(() => {});
    await eventually(() => errors, ["forbidden"]);
    await app.change({ rooms: ["chat"] });
    await eventually(() => errors.at(-1), undefined);
  });

  test(`${via}: a logout removes private rows at once, also offline, and public ones continue`, async (t) => {
    const { server, app, show } = open(t, via, ["chat"]);
    for (const topic of ["chat", "news"]) server.publish(topic, "a");
    const [chat, news] = [show("chat"), show("news")];
    // This keeps the topic in the client while the list and the fold subscribe again.
    app.client.subscribe("chat", () => {});
    for (const { shown } of [chat, news]) await eventually(shown, ["live", "a", "a"]);

    server.stop();
    const loggedOut = app.change({ user: "" });
    await eventually(chat.shown, ["loading", "", ""]);
    server.trim("news");
    server.publish("news", "b");
    server.start();
    app.client.retry();
    await loggedOut;
    await eventually(news.shown, ["live", "ab", "ab"]);
    await eventually(chat.shown, ["refused", "", ""]);

    await app.change({ user: "ben", rooms: [] });
    server.publish("news", "c");
    await eventually(news.shown, ["live", "abc", "abc"]);
    assert.deepEqual(chat.shown(), ["refused", "", ""]);
  });
}

for (const via of ["ws", "sse", "poll"]) for (const offline of [false, true]) {
  test(`${via}: no render after a logout has private data, ${offline ? "although the next user logs in offline" : "even if more was arriving"}`, async (t) => {
    const { server, app } = open(t, via, ["chat"]);
    server.publish("chat", "secret");
    server.join("chat", { member: "secret" });
    const stores = [feed(app.client, "chat"), foldStore(app.client, "chat", "first", concatenate, ""), presenceStore(app.client, "chat")];
    const renders = [];
    const render = () => renders.push(stores.map((store) => JSON.stringify(store.get()).includes("secret")));
    for (const store of stores) store.subscribe(render);
    await eventually(() => renders.at(-1), [true, true, true]);

    // The stores are notified after this listener, so every later render belongs to the time after the logout.
    app.client._onSignOut(() => (renders.length = 0));
    for (let count = 0; count < 200; count++) server.publish("chat", "secret");
    if (offline) server.stop();
    await app.change({ user: "" });
    await app.change({ user: "ben", rooms: [] });
    if (offline) server.start();
    app.client.retry();
    await eventually(() => [stores[0].get().why?.code, stores[2].get().error?.code], ["forbidden", "forbidden"]);
    assert.deepEqual(new Set(renders.flat()), new Set([false]));
  });
}

test("a topic that stays refused causes no further token calls", async (t) => {
  const { server, app, show, present } = open(t, "ws", []);
  const [{ shown }, { here }] = [show("chat"), present({})];
  await eventually(() => [shown()[0], here()[0]], ["refused", "failed"]);
  await server.settled();
  const [calls, refusals] = [app.calls, console.error.mock.callCount()];
  await app.change({});
  // The topic, its member list and the join are each refused once more.
  await eventually(() => console.error.mock.callCount() >= refusals + 3, true);
  await server.settled();
  assert.deepEqual([app.calls, shown()[0], here()[0]], [calls + 1, "refused", "failed"]);
});

test("the next user neither sees nor sends the previous user's unsent rows", async (t) => {
  const { server, app, show } = open(t, "ws", ["chat"]);
  const { list, leave, shown } = show("chat");
  await eventually(shown, ["live", "", ""]);
  server.refuse("invalid_payload");
  list.get().send("failed");
  await eventually(() => list.get().rows[0].state, "failed");
  const [{ retry }] = list.get().rows;
  server.stop();
  list.get().send("waiting");
  leave();

  const loggedOut = app.change({ user: "" });
  await eventually(() => list.get().rows, []);
  server.start();
  app.client.retry();
  await loggedOut;
  await app.change({ user: "ben" });
  retry();
  await app.client.publish("chat", "mine");
  assert.deepEqual(server.messages("chat").map(({ by, data }) => `${by}: ${data}`), ["ben: mine"]);
});

test("a list that nobody listened to during the logout has no rows for the next user", async (t) => {
  const { server, app } = open(t, "ws", ["chat"]);
  server.publish("chat", "a");
  const list = feed(app.client, "chat", { initial: await app.client.page("chat") });
  await app.change({ user: "" });
  await app.change({ user: "ben", rooms: [] });
  assert.deepEqual(list.get().rows, []);
});

for (const [user, code] of [[null, "signed_out"], ["ben", "user_changed"]]) {
  test(`rows are removed when the client ends with ${code}`, async (t) => {
    const { server, app, show } = open(t, "ws", ["chat"]);
    server.publish("chat", "a");
    const { list, shown } = show("chat");
    await eventually(shown, ["live", "a", "a"]);
    await app.change({ user }).catch(() => {});
    await eventually(shown, ["refused", "", ""]);
    assert.equal(list.get().why.code, code);
  });
}

test("member data returns with its user, and is not sent for another", async (t) => {
  const { server, app, present } = open(t, "ws", ["chat"]);
  const { store } = present({ data: "Anna" });
  const members = () => (server.expire(), server.members("chat").members);
  await eventually(members, [{ id: "anna", data: "Anna" }]);
  for (const [user, member] of [["anna", { id: "anna", data: "Anna" }], ["ben", { id: "ben" }]]) {
    await app.change({ user: "" });
    await eventually(members, []);
    await app.change({ user });
    await eventually(members, [member]);
  }
  store.update("Ben");
  await eventually(members, [{ id: "ben", data: "Ben" }]);
});

test("a fold begins with a gap if the first messages are gone, or all of them", async (t) => {
  const { server, show } = open(t, "ws", ["*"]);
  for (const topic of ["long", "old"]) for (const word of "abc") server.publish(topic, word);
  server.trim("long", "7-1");
  server.trim("old");
  const [long, old] = [show("long"), show("old")];
  await eventually(() => [long.shown()[2], old.shown()[2]], ["[gap]bc", "[gap]"]);
});
