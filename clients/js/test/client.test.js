// What the client does, by the rules of docs/contributing/client-rules.md: over a WebSocket whose every frame the test chooses.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { connect } from "../src/index.js";
import { message, pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

const states = (client) => {
  const seen = [];
  client.watch(({ state }) => state === seen.at(-1) || seen.push(state));
  return seen;
};

test("nothing is opened before it is needed, and all is asked at once", async () => {
  const { client, sockets } = scripted({ token: "t", name: "shop" });
  await settle();
  assert.equal(sockets.length, 0);
  client.subscribe("news", () => {});
  client.subscribe("chat", () => {}, { from: "last:5" });
  await settle();
  const [socket] = sockets;
  assert.equal(socket.url, "ws://node/v1/ws");
  assert.deepEqual(socket.sent, []);
  socket.open();
  assert.deepEqual(socket.sent.map(({ id, ...frame }) => frame), [
    { type: "hello", token: "t", heartbeat_ms: 15_000, client: "shop" },
    { type: "subscribe", topic: "news", from: "latest" },
    { type: "subscribe", topic: "chat", from: "last:5" },
  ]);
});

test("B1, B2: it comes back from the last item received, and drops what it has", async () => {
  const { client, sockets } = scripted();
  const got = [];
  client.subscribe("news", ({ position }) => got.push(position), { gap: ({ to }) => got.push(`gap to ${to}`) });
  await settle();
  await sockets[0].accept("7-40");
  await sockets[0].say({ type: "items", items: [message("7-41"), message("7-42")] });
  await sockets[0].drop();
  await pass(600);
  sockets[1].open();
  assert.equal(sockets[1].sent.find(({ type }) => type === "subscribe").from, "7-42");
  await sockets[1].answer("7-43");
  const gap = { type: "gap", topic: "news", reason: "trimmed", from: "7-43", to: "7-50", missed: 7 };
  await sockets[1].say({ type: "items", items: [message("7-42"), message("7-43"), gap, message("7-50"), message("7-51")] });
  assert.deepEqual(got, ["7-41", "7-42", "7-43", "gap to 7-50", "7-51"]);
});

test("B2: only a gap with the reason position_ahead leads back", async () => {
  const { client, sockets } = scripted();
  const got = [];
  client.subscribe("news", ({ position }) => got.push(position), { from: "7-42", gap: ({ reason }) => got.push(reason) });
  await settle();
  await sockets[0].accept("7-30");
  await sockets[0].say({ type: "items", items: [{ type: "gap", topic: "news", reason: "position_ahead", from: "7-42", to: "7-30", missed: null }, message("7-31")] });
  assert.deepEqual(got, ["position_ahead", "7-31"]);
});

test("B3: a handler that throws is reported, the next message comes, and one that publishes is not stuck", async () => {
  const errors = mock.method(console, "error", () => {});
  const { client, sockets } = scripted();
  const got = [];
  client.subscribe("news", async ({ data }) => {
    got.push(data);
    if (data === 1) throw new Error("oops");
    if (data === 2) got.push((await client.publish("chat", "seen")).position);
  });
  await settle();
  await sockets[0].accept();
  await sockets[0].say({ type: "items", items: [message("7-1", 1), message("7-2", 2), message("7-3", 3)] });
  const [{ id }] = sockets[0].take("publish");
  assert.deepEqual(got, [1, 2]);
  await sockets[0].say({ type: "ack", id, topic: "chat", position: "9-1", class: "durable", reached: "durable", duplicate: false });
  assert.deepEqual(got, [1, 2, "9-1", 3]);
  assert.match(String(errors.mock.calls[0].arguments[0]), /oops/);
});

test("B3: what is processed is kept, and a new client begins there", async () => {
  const kept = new Map(), store = { getItem: (key) => kept.get(key), setItem: (key, value) => kept.set(key, value) };
  const first = scripted();
  let release;
  first.client.subscribe("news", ({ data }) => data === 3 && new Promise((done) => (release = done)), { keep: "inbox", store });
  await settle();
  await first.sockets[0].accept("7-0");
  await first.sockets[0].say({ type: "items", items: [message("7-1", 1), message("7-2", 2), message("7-3", 3)] });
  assert.equal(kept.get("inbox"), undefined);
  await pass(1_000);
  assert.equal(kept.get("inbox"), "7-2");
  release();
  await settle();
  first.client.close();
  assert.equal(kept.get("inbox"), "7-3");
  const second = scripted();
  second.client.subscribe("news", () => {}, { keep: "inbox", store, from: "earliest" });
  await settle();
  second.sockets[0].open();
  assert.equal(second.sockets[0].take("subscribe")[0].from, "7-3");
});

test("B3: `keep` saves the message whose handler closes the client", async () => {
  const kept = new Map(), store = { getItem: (key) => kept.get(key), setItem: (key, value) => kept.set(key, value) };
  const { client, sockets } = scripted();
  client.subscribe("news", () => void client.close(), { keep: "inbox", store });
  await settle();
  await sockets[0].accept("7-0");
  await sockets[0].say({ type: "items", items: [message("7-1"), message("7-2")] });
  assert.equal(kept.get("inbox"), "7-1");
});

test("B3: `keep` without a store is refused outside a page", async () => {
  const { client } = scripted();
  const subscription = client.subscribe("news", () => {}, { keep: "inbox" });
  await assert.rejects(subscription.ready, { code: "invalid_argument", field: "store" });
  await assert.rejects(subscription.done, { code: "invalid_argument" });
});

test("B4: a gap that nobody takes is a warning", async () => {
  const warnings = mock.method(console, "warn", () => {});
  const { client, sockets } = scripted();
  client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept("7-5");
  await sockets[0].say({ type: "items", items: [{ type: "gap", topic: "news", reason: "conflated", from: "7-5", to: "7-9", missed: 4 }] });
  const [{ topic, reason, missed }] = warnings.mock.calls[0].arguments;
  assert.deepEqual([topic, reason, missed], ["news", "conflated", 4]);
});

test("B5: application state is loaded first, and again after a gap", async () => {
  const { client, sockets } = scripted();
  const heads = ["7-10", "7-60"], got = [];
  client.subscribe("news", ({ position }) => got.push(position), { from: async () => heads.shift(), gap: () => got.push("gap") });
  await settle();
  sockets[0].open();
  assert.equal(sockets[0].sent.find(({ type }) => type === "subscribe").from, "7-10");
  await sockets[0].answer("7-55");
  const gap = { type: "gap", topic: "news", reason: "trimmed", from: "7-10", to: "7-50", missed: 40 };
  await sockets[0].say({ type: "items", items: [gap, message("7-51"), message("7-60"), message("7-61")] });
  assert.deepEqual(got, ["gap", "7-61"]);
  assert.deepEqual(heads, []);
});

test("B7: a slow handler ends the stream at 1,000 items, and 500 begin it again", async () => {
  const { client, sockets } = scripted();
  const waiting = [];
  let got = 0;
  client.subscribe("news", () => (got++, new Promise((done) => waiting.push(done))));
  await settle();
  const [socket] = sockets;
  await socket.accept("7-0");
  const items = (from, to) => Array.from({ length: to - from + 1 }, (_, n) => message(`7-${from + n}`));
  await socket.say({ type: "items", items: items(1, 1_001) });
  const [{ id }] = socket.take("unsubscribe");
  await socket.say({ type: "items", items: items(1_002, 1_010) });
  await socket.say({ type: "unsubscribed", id, topic: "news" });
  for (let n = 0; n < 499; n++) {
    waiting.pop()();
    await settle();
  }
  assert.equal(socket.take("subscribe").length, 0);
  for (let n = 0; n < 3; n++) {
    waiting.pop()();
    await settle();
  }
  const [again] = socket.take("subscribe");
  assert.equal(again.from, "7-1001");
  await socket.say({ type: "subscribed", id: again.id, topic: "news", answer: "recovered", from: "7-1001", head: "7-1010" });
  await socket.say({ type: "items", items: items(1_002, 1_010) });
  while (waiting.length) {
    waiting.pop()();
    await settle();
  }
  assert.equal(got, 1_010);
});

test("B9: it never stops trying, and waits ever longer", async () => {
  const { client, sockets } = scripted({ transports: ["ws"] });
  const seen = states(client);
  client.subscribe("news", () => {});
  await settle();
  for (let minute = 0; minute < 10; minute++) {
    await sockets.at(-1).drop();
    await pass(60_000);
  }
  const tried = sockets.length;
  assert.ok(tried > 10);
  while (sockets.length === tried) await pass(100);
  await sockets.at(-1).accept();
  assert.equal(client.status.state, "live");
  assert.ok(!seen.includes("closed"));
});

test("B11: after an outage it returns to WebSocket within seconds", async () => {
  const { client, sockets, requests } = scripted();
  client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept();
  while (!requests.length) {
    await sockets.at(-1).drop();
    await pass(500);
  }
  const write = await requests[0].stream();
  await write('event: $subscribed\ndata: {"type":"subscribed","topic":"news","answer":"recovered","from":"7-0","head":"7-0"}\n\n');
  assert.equal(client.status.via, "sse");
  await pass(6_100);
  await sockets.at(-1).accept();
  assert.equal(client.status.via, "ws");
});

test("B9: a node that says to give up ends the client", async () => {
  const { client, sockets } = scripted();
  const subscription = client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept();
  await sockets[0].say({ type: "disconnect", code: "disconnected", advice: "give_up", detail: "by an operator" });
  assert.equal(client.status.state, "closed");
  assert.equal(client.status.why.code, "disconnected");
  await assert.rejects(subscription.done, { code: "disconnected" });
  await pass(60_000);
  assert.equal(sockets.length, 1);
  await assert.rejects(client.publish("news", 1), { code: "closed", outcome: "not_placed" });
});

test("B10: silence is checked, then the connection is given up", async () => {
  const { client, sockets } = scripted();
  const seen = states(client);
  client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept();
  await pass(17_900);
  assert.equal(sockets[0].take("ping").length, 0);
  await pass(200);
  assert.equal(sockets[0].take("ping").length, 1);
  assert.equal(client.status.state, "checking");
  await sockets[0].say({ type: "pong" });
  assert.equal(client.status.state, "live");
  await pass(18_100);
  assert.equal(client.status.state, "checking");
  await pass(5_200);
  assert.ok(sockets[0].closed);
  await pass(1_000);
  assert.equal(sockets.length, 2);
  assert.deepEqual(seen, ["idle", "connecting", "live", "checking", "live", "checking", "connecting"]);
});

test("B10: a draft without an answer for 3 s has the connection checked, once", async () => {
  const { client, sockets } = scripted();
  client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept();
  await pass(1_000);
  client.publish("news", 1).catch(() => {});
  await pass(3_100);
  assert.equal(sockets[0].take("ping").length, 1);
  await sockets[0].say({ type: "pong" });
  await pass(3_000);
  assert.equal(sockets[0].take("ping").length, 0);
  assert.equal(client.status.state, "live");
});

test("B12: a token is asked for, renewed in place, and asked for again after a refusal", async () => {
  const reasons = [];
  const { client, sockets } = scripted({ token: (why) => (reasons.push(why), `t${reasons.length}`) });
  client.subscribe("news", () => {});
  await settle();
  assert.equal(sockets[0].url, "ws://node/v1/ws");
  sockets[0].open();
  assert.equal(sockets[0].take("hello")[0].token, "t1");
  await sockets[0].accept("7-0", { expires_in_ms: 100_000 });
  const refreshed = [];
  for (let n = 0; n < 87; n++) {
    await pass(1_000);
    refreshed.push(...(await sockets[0].refresh()));
    await sockets[0].say({ type: "heartbeat" });
  }
  assert.deepEqual(reasons, ["first", "expiring"]);
  assert.deepEqual(refreshed, ["t2"]);
  await sockets[0].say({ type: "disconnect", code: "unauthenticated", advice: "reauthenticate" });
  await pass(600);
  assert.deepEqual(reasons, ["first", "expiring", "refused"]);
  sockets[1].open();
  assert.equal(sockets[1].take("hello")[0].token, "t3");
});

for (const token of [undefined, "t"]) {
  test(`B12: a topic that a fixed token (${token}) does not open ends at once`, async () => {
    mock.method(console, "error", () => {});
    const { client, sockets } = scripted({ token });
    const open = client.subscribe("news", () => {}), secret = client.subscribe("secret", () => {});
    await settle();
    const [socket] = sockets;
    socket.open();
    const [first, second] = socket.take("subscribe");
    await socket.say({ type: "subscribed", id: first.id, topic: "news", from: "7-0", head: "7-0" });
    await socket.say({ type: "error", code: "unauthenticated", advice: "reauthenticate", id: second.id });
    await assert.rejects(secret.done, { code: "unauthenticated", topic: "secret" });
    await open.ready;
    assert.equal(client.status.state, "live");
  });
}

test("B12: without a token the client is closed, and says so", async () => {
  const { client, sockets } = scripted({ token: async () => null });
  const subscription = client.subscribe("news", () => {});
  await assert.rejects(subscription.ready, { code: "signed_out" });
  assert.equal(client.status.why.code, "signed_out");
  assert.equal(sockets.length, 0);
});

test("B12: a function that gives no token signs out", async () => {
  const { client } = scripted({ token: () => {} });
  await assert.rejects(client.publish("news", 1), { code: "signed_out", outcome: "not_placed" });
});

test("a refused topic ends alone", async () => {
  const errors = mock.method(console, "error", () => {});
  const { client, sockets } = scripted();
  const open = client.subscribe("news", () => {}), secret = client.subscribe("secret", () => {});
  await settle();
  const [socket] = sockets;
  socket.open();
  const [, { id }] = socket.sent.filter(({ type }) => type === "subscribe");
  await socket.say({ type: "welcome", node: "n1", heartbeat_ms: 15_000 });
  await socket.say({ type: "error", id, code: "forbidden", outcome: "none", advice: "give_up", topic: "secret" });
  await assert.rejects(secret.ready, { code: "forbidden", topic: "secret", outcome: "none" });
  await assert.rejects(secret.done, { code: "forbidden" });
  socket.take("subscribe").slice(1);
  await socket.say({ type: "subscribed", id: id - 1, topic: "news", answer: "latest", head: "7-3" });
  await open.ready;
  assert.equal(open.head, "7-3");
  assert.equal(errors.mock.callCount(), 1);
  await pass(1_000);
  assert.equal(socket.take("subscribe").length, 0, "it is not asked for again");
});

test("a topic that cannot be served now is asked for again", async () => {
  const { client, sockets } = scripted();
  client.subscribe("news", () => {});
  client.subscribe("chat", () => {});
  await settle();
  const [socket] = sockets;
  socket.open();
  const [news, chat] = socket.take("subscribe");
  await socket.say({ type: "subscribed", id: news.id, topic: "news", answer: "latest", head: "7-3" });
  await socket.say({ type: "error", id: chat.id, code: "no_quorum", outcome: "none", advice: "retry_later", retry_after_ms: 300 });
  await pass(200);
  assert.equal(socket.take("subscribe").length, 0);
  await pass(2_200);
  assert.deepEqual(socket.take("subscribe").map(({ topic }) => topic), ["chat"]);
});

test("a second listener reads what is older, and both share one stream", async () => {
  const { client, sockets, requests } = scripted();
  const first = [], second = [];
  client.subscribe("news", ({ position }) => first.push(position));
  await settle();
  const [socket] = sockets;
  await socket.accept("7-3");
  await socket.say({ type: "items", items: [message("7-4")] });
  const late = client.subscribe("news", ({ position, backlog }) => second.push(`${position}${backlog ? " old" : ""}`), { from: "last:2" });
  await settle();
  await socket.say({ type: "items", items: [message("7-5")] });
  assert.equal(requests[0].url.href, "http://node/v1/poll?topic=news&from=last:2&limit=1000&min_position=7-4");
  await requests[0].json({ topics: { news: { answer: "recovered", from: "7-3", head: "7-5" } }, items: [message("7-4"), message("7-5")], more: false });
  await late.ready;
  await socket.say({ type: "items", items: [message("7-6")] });
  assert.deepEqual(first, ["7-4", "7-5", "7-6"]);
  assert.deepEqual(second, ["7-4 old", "7-5 old", "7-6"]);
  assert.equal(socket.take("subscribe").length, 0);
  late.close();
  await late.done;
  await settle();
  assert.equal(socket.take("unsubscribe").length, 0);
});

test("a second listener outlives the first one, whatever was answered", async () => {
  const { client, sockets, requests } = scripted();
  const got = [];
  const first = client.subscribe("news", () => {}), other = client.subscribe("news", () => {});
  client.subscribe("news", ({ position }) => got.push(position), { from: "last:1" });
  await settle();
  first.close();
  await settle();
  await sockets[0].accept("7-4");
  await other.ready;
  await settle();
  await requests[0].json({ topics: { news: { answer: "recovered", from: "7-3", head: "7-4" } }, items: [message("7-4")], more: false });
  other.close();
  await sockets[0].say({ type: "items", items: [message("7-5")] });
  assert.deepEqual(got, ["7-4", "7-5"]);
});

test("subscribing and leaving in one tick sends nothing", async () => {
  const { client, sockets } = scripted();
  client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept();
  const subscription = client.subscribe("chat", () => {});
  subscription.close();
  subscription.close();
  await subscription.done;
  await settle();
  assert.deepEqual(sockets[0].sent.filter(({ type }) => type !== "hello"), []);
});

test("items end with the loop, also while none comes", async () => {
  const { client, sockets } = scripted();
  const items = client.items("news"), got = [];
  await settle();
  await sockets[0].accept();
  await sockets[0].say({ type: "items", items: [message("7-1"), message("7-2")] });
  for await (const { position } of items) {
    got.push(position);
    if (position === "7-2") break;
  }
  await settle();
  assert.deepEqual(got, ["7-1", "7-2"]);
  assert.equal(sockets[0].take("unsubscribe").length, 1);
  const idle = client.items("chat"), next = idle.next();
  await settle();
  idle.return();
  assert.deepEqual(await next, { value: undefined, done: true });
});

test("with nothing to do for 10 s the connection closes", async () => {
  const { client, sockets } = scripted();
  const subscription = client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept();
  subscription.close();
  await pass(9_500);
  assert.ok(!sockets[0].closed);
  await pass(1_000);
  assert.ok(sockets[0].closed);
  assert.equal(client.status.state, "idle");
});

test("an address that is none is refused at once", () => {
  assert.throws(() => connect("push.example"), { code: "invalid_argument", field: "url" });
});

test("without a page, a missing or relative address is an error only when a connection is needed", async () => {
  for (const url of [undefined, "/push"]) {
    const client = connect(url);
    await settle();
    assert.equal(client.status.state, "idle");
    await assert.rejects(client.page("news"), { code: "invalid_argument", field: "url" });
    await assert.rejects(client.subscribe("news", () => {}).ready, { code: "invalid_argument", field: "url" });
  }
});

test("a relative address is resolved against the page", async (t) => {
  globalThis.location = new URL("https://shop.example/cart/7");
  t.after(() => delete globalThis.location);
  const { client, sockets } = scripted({ urls: "/push/" });
  client.subscribe("news", () => {});
  await settle();
  assert.equal(sockets[0].url, "wss://shop.example/push/v1/ws");
});
