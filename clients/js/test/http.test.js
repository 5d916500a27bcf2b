// Event streams, long polls and publishing by requests, and when each is used.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { message, pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

const subscribed = (topic, head, from) => ({ type: "subscribed", topic, class: "durable", answer: from ? "recovered" : "latest", from, head });
const path = ({ url }) => url.pathname + url.search;

test("an event stream brings what a WebSocket would, in pieces of any size", async () => {
  const { client, requests } = scripted({ transports: ["sse"], token: "t" });
  const got = [];
  const subscription = client.subscribe("a+b", ({ position, data }) => got.push([position, data]));
  await settle();
  assert.equal(path(requests[0]), "/v1/sse?topic=a%2Bb&from=latest&heartbeat=15");
  assert.equal(requests[0].init.headers.authorization, "Bearer t");
  const write = await requests[0].stream();
  const item = { ...message("7-5", "zwölf"), topic: "a+b" };
  const text = `retry: 2000\n\nid: C\nevent: $subscribed\ndata: ${JSON.stringify(subscribed("a+b", "7-4"))}\n\nid: C\ndata: ${JSON.stringify(item)}\n\n: hb\n`;
  for (const byte of new TextEncoder().encode(text)) await write(String.fromCharCode(byte)).catch(() => {});
  await subscription.ready;
  assert.equal(client.status.via, "sse");
  assert.deepEqual(got.map(([position]) => position), ["7-5"]);
});

test("without a global WebSocket, as in Node 20, it begins with an event stream", async (t) => {
  const original = Object.getOwnPropertyDescriptor(globalThis, "WebSocket");
  delete globalThis.WebSocket;
  t.after(() => original && Object.defineProperty(globalThis, "WebSocket", original));
  const { client, requests } = scripted({ WebSocket: undefined });
  client.subscribe("news", () => {});
  await settle();
  assert.deepEqual(requests.map(path), ["/v1/sse?topic=news&from=latest&heartbeat=15"]);
});

test("another topic opens a new stream, from the positions reached", async () => {
  const { client, requests } = scripted({ transports: ["sse"] });
  const got = [];
  client.subscribe("news", ({ position }) => got.push(position));
  await settle();
  const write = await requests[0].stream();
  await write(subscribed("news", "7-4"));
  await write(message("7-5"));
  client.subscribe("chat", () => {}, { from: "last:3" });
  const third = client.subscribe("score", () => {});
  await settle();
  assert.ok(requests[0].ended);
  assert.equal(path(requests[1]), "/v1/sse?topic=news&from=7-5&topic=chat&from=last:3&topic=score&from=latest&heartbeat=15");
  const again = await requests[1].stream();
  await again(subscribed("news", "7-6", "7-5"));
  await again(message("7-6"));
  assert.deepEqual(got, ["7-5", "7-6"]);
  third.close();
  await settle();
  assert.equal(path(requests[2]), "/v1/sse?topic=news&from=7-6&topic=chat&from=last:3&heartbeat=15");
});

test("a refused topic ends alone, the others go on", async () => {
  mock.method(console, "error", () => {});
  const { client, requests } = scripted({ transports: ["sse"] });
  client.subscribe("news", () => {});
  const secret = client.subscribe("secret", () => {});
  await settle();
  await requests[0].json({ code: "forbidden", outcome: "none", advice: "give_up", topic: "secret", detail: "no" }, 403);
  await assert.rejects(secret.done, { code: "forbidden", topic: "secret" });
  assert.equal(path(requests[1]), "/v1/sse?topic=news&from=latest&heartbeat=15");
});

test("B18: a topic that is deleted during an event stream ends alone", async () => {
  mock.method(console, "error", () => {});
  const { client, requests } = scripted({ transports: ["sse"] });
  const names = ["news", "chat"], [news, chat] = names.map((topic) => client.subscribe(topic, () => {}));
  const notFound = { code: "topic_not_found", advice: "give_up", detail: "no such topic" };
  await settle();
  const write = await requests[0].stream();
  for (const topic of names) await write(subscribed(topic, "7-4"));
  await write({ ...notFound, type: "disconnect" });
  await pass(600);
  await requests[1].json({ ...notFound, topic: "chat" }, 404);
  await assert.rejects(chat.done, { message: "topic_not_found: no such topic (chat)" });
  assert.equal(path(requests[2]), "/v1/sse?topic=news&from=7-4&heartbeat=15");

  const again = await requests[2].stream();
  await again(subscribed("news", "7-4", "7-4"));
  await again({ ...notFound, type: "disconnect" });
  await assert.rejects(news.done, { code: "topic_not_found", topic: "news" });
  assert.notEqual(client.status.state, "closed");
});

test("an older node that takes one position only gets a stream for each topic", async () => {
  const { client, requests } = scripted({ transports: ["sse"] });
  client.subscribe("news", () => {}, { from: "7-4" });
  client.subscribe("chat", () => {}, { from: "9-1" });
  await settle();
  await requests[0].json({ code: "invalid_argument", outcome: "none", advice: "give_up", field: "from" }, 400);
  assert.deepEqual(requests.slice(1).map(path), ["/v1/sse?topic=news&from=7-4&heartbeat=15", "/v1/sse?topic=chat&from=9-1&heartbeat=15"]);
});

test("long polls repeat one URL from the position reached", async () => {
  const { client, requests } = scripted({ transports: ["poll"] });
  const got = [];
  const subscription = client.subscribe("news", ({ position }) => got.push(position));
  await settle();
  assert.equal(path(requests[0]), "/v1/poll?topic=news&from=latest&limit=1000&wait=0");
  await requests[0].json({ topics: { news: { answer: "latest", head: "7-4" } }, items: [], more: false });
  await subscription.ready;
  assert.equal(path(requests[1]), "/v1/poll?topic=news&from=7-4&limit=1000&wait=25");
  await requests[1].json({ topics: { news: { answer: "recovered", from: "7-4", head: "7-6" } }, items: [message("7-5")], more: true });
  assert.equal(path(requests[2]), "/v1/poll?topic=news&from=7-5&limit=1000&wait=0");
  await requests[2].json({ topics: { news: { answer: "recovered", from: "7-5", head: "7-6" } }, items: [message("7-6")], more: false });
  assert.equal(path(requests[3]), "/v1/poll?topic=news&from=7-6&limit=1000&wait=25");
  assert.deepEqual(got, ["7-5", "7-6"]);
  await pass(25_100);
  assert.equal(client.status.state, "live");
});

test("a proxy's page with status 502 is no end, and Retry-After is kept", async () => {
  const { client, requests } = scripted({ transports: ["sse"] });
  client.subscribe("news", () => {});
  await settle();
  await requests[0].json("<html>502</html>", 502, { "retry-after": "2" });
  assert.equal(client.status.why.code, "http_502");
  await pass(1_900);
  assert.equal(requests.length, 1);
  await pass(1_000);
  assert.equal(requests.length, 2);
});

test("a node that leaves sends the stream elsewhere at once", async () => {
  const { client, requests } = scripted({ transports: ["sse"] });
  client.subscribe("news", () => {});
  await settle();
  const write = await requests[0].stream();
  await write(subscribed("news", "7-4"));
  await write({ type: "disconnect", code: "draining", advice: "reroute", retry_after_ms: 800 });
  assert.equal(path(requests[1]), "/v1/sse?topic=news&from=7-4&heartbeat=15");
});

test("B11: on first contact the next transport is tried, and a WebSocket takes over once it works", async () => {
  const { client, sockets, requests } = scripted();
  const got = [], seen = [];
  client.watch(({ state, via }) => seen.push(via ?? state));
  client.subscribe("news", ({ position }) => got.push(position));
  await settle();
  await sockets[0].drop();
  await pass(600);
  const write = await requests[0].stream();
  await write(subscribed("news", "7-4"));
  await write(message("7-5"));
  assert.equal(client.status.via, "sse");
  for (let n = 0; n < 6; n++) {
    await pass(10_000);
    await write(": hb\n");
  }
  await pass(200);
  assert.equal(sockets.length, 2);
  await write(message("7-6"));
  assert.equal(client.status.via, "sse");
  await sockets[1].accept("7-6");
  assert.equal(client.status.via, "ws");
  assert.ok(requests[0].ended);
  await sockets[1].say({ type: "items", items: [message("7-6"), message("7-7")] });
  assert.deepEqual(got, ["7-5", "7-6", "7-7"]);
  assert.deepEqual(seen.filter((state) => /ws|sse|poll/.test(state)), ["sse", "ws"]);
});

test("B11: a transport that opens and stays silent is left after 5 s, at two addresses", async () => {
  const { client, sockets, requests } = scripted({ urls: ["http://a", "http://b"] });
  client.subscribe("news", () => {});
  await settle();
  sockets[0].open();
  await pass(6_500);
  assert.equal(sockets[1].url, "ws://b/v1/ws");
  await pass(8_000);
  assert.equal(requests[0].url.pathname, "/v1/sse");
});

test("B11: one that has worked is kept for three failures in a row", async () => {
  const { client, sockets, requests } = scripted();
  client.subscribe("news", () => {});
  await settle();
  await sockets[0].accept();
  await sockets[0].drop();
  for (let failures = 1; failures <= 3; failures++) {
    while (sockets.length === failures) await pass(100);
    assert.equal(requests.length, 0);
    await sockets[failures].drop();
  }
  await pass(5_000);
  assert.equal(requests[0].url.pathname, "/v1/sse");
});

test("a publish whose answer is lost is sent again with its key, at the next address", async () => {
  const { client, requests } = scripted({ urls: ["http://a", "http://b"] });
  const ack = client.publish("news", "hi");
  await settle();
  assert.ok(requests[0].init.keepalive);
  await requests[0].fail();
  await pass(1_100);
  const [first, second] = await Promise.all(requests.map(async (request) => JSON.parse(await request.text())));
  assert.equal(second.key, first.key);
  assert.ok(second.key_age_ms > 0);
  assert.deepEqual(requests.map(({ url }) => url.host), ["a", "b"]);
  await requests[1].json({ index: 0, ack: { topic: "news", position: "7-1", reached: "durable", duplicate: true } });
  assert.deepEqual(await ack, { topic: "news", position: "7-1", reached: "durable", duplicate: true });
});

test("a publish to a node that is not there was never sent", async () => {
  const { client, requests } = scripted();
  const ack = client.publish("news", "hi");
  ack.catch(() => {});
  await settle();
  for (let n = 0; n < 310; n++) {
    const open = requests.filter(({ done }) => !done);
    for (const request of open) {
      request.done = true;
      await request.fail(Object.assign(new TypeError("fetch failed"), { cause: { code: "ECONNREFUSED" } }));
    }
    await pass(100);
  }
  await assert.rejects(ack, { code: "unreachable", outcome: "not_placed" });
});

test("a topic after a publish moves to a WebSocket, once the answer is there", async () => {
  const { client, sockets, requests } = scripted();
  const ack = client.publish("news", "hi");
  await settle();
  client.subscribe("news", () => {});
  await settle();
  assert.equal(sockets.length, 0);
  await requests[0].json({ index: 0, ack: { topic: "news", position: "7-1", reached: "durable", duplicate: false } });
  assert.equal((await ack).duplicate, false);
  assert.equal(sockets.length, 1);
});

test("a refused page is told, a busy node is asked again", async () => {
  const { client, requests } = scripted();
  const page = client.page("news", { last: 2, atLeast: "7-9" });
  await settle();
  assert.equal(path(requests[0]), "/v1/poll?topic=news&from=last:2&limit=2&min_position=7-9");
  await requests[0].json({ code: "not_ready", outcome: "none", advice: "reroute" }, 503);
  await pass(600);
  assert.equal(requests[1].url.searchParams.get("wait"), "1");
  const gap = { type: "gap", topic: "news", reason: "trimmed", from: "7-0", to: "7-8", missed: 8 };
  await requests[1].json({ topics: { news: { head: "7-9" } }, items: [gap, { ...message("7-9"), data: undefined, data_base64: "AP8=" }], more: false });
  const { items, more } = await page;
  assert.deepEqual(items[1].data, new Uint8Array([0, 255]));
  assert.equal(more, false);
  const secret = client.page("secret");
  secret.catch(() => {});
  await settle();
  await requests[2].json({ code: "forbidden", outcome: "none", advice: "give_up" }, 403);
  await assert.rejects(secret, { code: "forbidden", topic: "secret", outcome: "none" });
});

test("the delay that one node requests does not keep a page from the next node", async () => {
  const { client, requests } = scripted({ urls: ["http://n1", "http://n2"] });
  const page = client.page("news");
  await settle();
  await requests[0].json({ code: "not_ready", outcome: "none", advice: "reroute", retry_after_ms: 60_000 }, 503);
  await pass(100);
  assert.deepEqual(requests.map(({ url }) => url.host), ["n1", "n2"]);
  await requests[1].json({ topics: { news: { head: "7-0" } }, items: [], more: false });
  assert.equal((await page).head, "7-0");
});

test("a message that reaches no node fails as unsent when the client closes, wherever its retries fall", async () => {
  mock.method(Math, "random", () => 0.5);
  const fetch = () => new Promise((_, fail) => setTimeout(fail, 200, new TypeError("connect ECONNREFUSED")));
  for (let delay = 0; delay < 5000; delay += 100) {
    const { client } = scripted({ fetch });
    const ack = client.publish("news", "hi");
    await pass(delay);
    await Promise.all([assert.rejects(ack, { code: "closed", outcome: "not_placed" }), client.close(), pass(5100)]);
  }
});

const NODES = ["http://n1", "http://n2", "http://n3"];
const STORED = { ack: { position: "7-1", reached: "durable", duplicate: false } };
const DRAINING = { error: { code: "draining", outcome: "not_placed", advice: "reroute" } };
const NO_QUORUM = { error: { code: "no_quorum", outcome: "not_placed", advice: "retry_later" } };
const UNKNOWN = { error: { code: "outcome_unknown", outcome: "unknown", advice: "retry_same_key" } };

/** A client that only publishes. Its nodes respond after `delay` with what `result` returns for each line, and `sent` has those lines. */
function publisher(result, delay = 0) {
  const sent = [];
  async function fetch(url, { body }) {
    const { host } = new URL(url), lines = (await body.text()).split("\n").map((text) => ({ host, ...JSON.parse(text) }));
    sent.push(...lines);
    await new Promise((done) => setTimeout(done, delay));
    return new Response(lines.map((line, index) => JSON.stringify({ index, ...result(line) })).join("\n"));
  }
  return { client: scripted({ urls: NODES, fetch }).client, sent };
}

test("a publisher moves on by one node, however many lines advise it to, and keeps its order and keys", async () => {
  const { client, sent } = publisher(({ host, topic }) => (host === "n1" && topic === "news" ? DRAINING : STORED));
  const acks = [client.publish("other", 0), ...[1, 2, 3].map((data) => client.publish("news", data))];
  await pass(2_000);
  assert.deepEqual(sent.map(({ host, data }) => `${host} ${data}`), ["n1 0", "n1 1", "n1 2", "n1 3", "n2 1", "n2 2", "n2 3"]);
  assert.deepEqual(sent.slice(4).map(({ key }) => key), sent.slice(1, 4).map(({ key }) => key));
  await Promise.all(acks);
});

test("a publisher moves on by one node if a whole batch is refused", async () => {
  const { client, requests } = scripted({ urls: NODES });
  client.publish("news", 1);
  await settle();
  await requests[0].json(DRAINING.error, 503);
  await pass(1_000);
  assert.deepEqual(requests.map(({ url }) => url.host), ["n1", "n2"]);
});

for (const refusal of [NO_QUORUM, UNKNOWN]) {
  test(`a publisher leaves a node whose attempts keep ending in ${refusal.error.code}`, async () => {
    const { client, sent } = publisher(({ host }) => (host === "n1" ? refusal : STORED), 5_000);
    const ack = client.publish("news", 1);
    await pass(18_000);
    assert.deepEqual(sent.map(({ host, key }) => [host, key]), ["n1", "n1", "n2"].map((host) => [host, sent[0].key]));
    assert.equal(sent[2].key_age_ms >= 10_000, refusal === UNKNOWN);
    await ack;
  });
}

test("a publisher stays at a node that stores the messages of other shards", async () => {
  const { client, sent } = publisher(({ topic }) => (topic === "down" ? NO_QUORUM : STORED), 1_000);
  client.publish("down", 0).catch(() => {});
  for (let n = 0; n < 40; n++) {
    client.publish("news", n);
    await pass(500);
  }
  assert.ok(sent.filter(({ topic }) => topic === "down").length > 3);
  assert.deepEqual([...new Set(sent.map(({ host }) => host))], ["n1"]);
});

test("a publisher leaves a silent node", async () => {
  const { client, requests } = scripted({ urls: NODES });
  client.publish("news", 1);
  await pass(11_000);
  assert.deepEqual(requests.map(({ url, ended }) => [url.host, ended]), [["n1", true], ["n2", false]]);
});
