// The fake node by its protocol: what it says on a socket, to polls, to streams and to batches.

import assert from "node:assert/strict";
import { test } from "node:test";
import { admin } from "../src/admin.js";
import { connect } from "../src/index.js";
import { fakeServer } from "../src/testing.js";

/** A socket that has said hello, and all that it heard. */
async function socket(server, hello = {}) {
  const ws = new server.options.WebSocket("ws://fake/v1/ws", "fanfare.v1");
  const heard = [];
  const closed = new Promise((done) => ws.addEventListener("close", done));
  ws.onmessage = ({ data }) => heard.push(JSON.parse(data));
  await new Promise((done) => (ws.onopen = done));
  const say = (frame) => ws.send(JSON.stringify(frame));
  say({ type: "hello", id: 1, ...hello });
  await server.settled();
  return { ws, heard, say, closed, types: () => heard.map(({ type }) => type) };
}
const get = (server, path, init) => server.options.fetch(`http://fake${path}`, init);
const places = (items) => items.map(({ position, to }) => position ?? `gap to ${to}`);

test("a subscriber receives what exists, then what comes, in order", async () => {
  const server = fakeServer();
  for (const n of [1, 2, 3]) server.publish("news", { n });
  const { heard, say } = await socket(server);
  say({ type: "subscribe", id: 2, topic: "news", from: "last:2" });
  await server.settled();
  server.publish("news", "four", { event: "score", tags: { lang: "en" }, by: "anna" });
  await server.settled();
  const [welcome, subscribed, ...items] = heard;
  assert.deepEqual([welcome.type, welcome.id, welcome.features], ["welcome", 1, ["in_order", "presence", "data_age", "patterns", "data_set"]]);
  assert.deepEqual([subscribed.answer, subscribed.from, subscribed.head], ["recovered", "7-1", "7-3"]);
  assert.deepEqual(places(items.flatMap((frame) => frame.items)), ["7-2", "7-3", "7-4"]);
  const { time, ...last } = items.at(-1).items[0];
  assert.ok(!Number.isNaN(Date.parse(time)));
  assert.deepEqual(last, { type: "message", topic: "news", position: "7-4", event: "score", tags: { lang: "en" }, by: "anna", content_type: "text/plain; charset=utf-8", data: "four" });
});

test("positions that cannot be continued are answered by a gap", async () => {
  const server = fakeServer({ keep: 5 });
  for (let n = 0; n < 12; n += 1) server.publish("news", n);
  const { heard, say } = await socket(server);
  for (const [id, from] of ["7-2", "3-9", "7-99", "7-7"].entries()) {
    say({ type: "subscribe", id: id + 2, topic: "news", from });
    say({ type: "unsubscribe", id: id + 12, topic: "news" });
  }
  await server.settled();
  const gaps = heard.filter(({ type }) => type === "items").map(({ items: [{ reason, to, missed }] }) => [reason, to, missed]);
  assert.deepEqual(gaps, [["trimmed", "7-7", 5], ["epoch_changed", "7-7", null], ["position_ahead", "7-12", null], [undefined, undefined, undefined]]);
  assert.deepEqual(heard.filter(({ type }) => type === "subscribed").map(({ answer }) => answer), ["gap", "gap", "gap", "recovered"]);
});

test("a key is placed once, and another content under it is refused", async () => {
  const server = fakeServer();
  const { heard, say } = await socket(server);
  const draft = { type: "publish", topic: "news", data: "hi", key: "k" };
  say({ ...draft, id: 2 });
  say({ ...draft, id: 3, key_age_ms: 10 });
  say({ ...draft, id: 4, data: "ho" });
  say({ ...draft, id: 5, key: "l", expect: "7-9" });
  await server.settled();
  const told = heard.slice(1).map(({ position, duplicate, code, head }) => code ? [code, position ?? head] : [position, duplicate]);
  assert.deepEqual(told, [["7-1", false], ["7-1", true], ["idempotency_mismatch", "7-1"], ["expectation_failed", "7-1"]]);
  assert.equal(server.messages("news").length, 1);
});

test("unknown members and bad values are refused as a node refuses them", async () => {
  const server = fakeServer();
  const { heard, say, closed, ws } = await socket(server);
  const bad = [{ topic: "a", data: 1, colour: "red" }, { topic: "a.*", data: 1 }, { topic: "a" }, { topic: "a", data: 1, event: "open" }, { topic: "a", data: 1, tags: { A: "x" } }, { topic: "a", data: "x".repeat(70_000) }];
  for (const [id, draft] of bad.entries()) say({ type: "publish", id: id + 2, ...draft });
  await server.settled();
  assert.deepEqual(heard.slice(1).map(({ code, field }) => [code, field]), [
    ["invalid_argument", "colour"], ["invalid_topic", "topic"], ["invalid_argument", "data"],
    ["invalid_argument", "event"], ["invalid_argument", "tags"], ["payload_too_large", "data"],
  ]);
  assert.ok(heard.slice(1).every(({ outcome, advice }) => outcome === "not_placed" && advice === "give_up"));
  ws.send("{");
  assert.deepEqual([(await closed).code, heard.at(-1).type], [4605, "disconnect"]);
});

test("what a test refuses is refused once, and drafts behind it do not overtake", async () => {
  const server = fakeServer();
  const { heard, say } = await socket(server);
  server.refuse("no_quorum", { topic: "news" });
  for (const id of [2, 3]) say({ type: "publish", id, topic: "news", data: id, in_order: id > 2 });
  say({ type: "publish", id: 4, topic: "news", data: 2 });
  server.refuse("forbidden", { of: "subscribe" });
  say({ type: "subscribe", id: 5, topic: "news" });
  await server.settled();
  assert.deepEqual(heard.slice(1).map(({ id, type, code, outcome }) => [id, code ?? type, outcome]), [
    [2, "no_quorum", "not_placed"], [3, "no_quorum", "not_placed"], [4, "ack", undefined], [5, "forbidden", "none"],
  ]);
  assert.throws(() => server.refuse("forbiden"), /not a code/);
});

test("acks can be held back, connections stall, break and come back", async () => {
  const server = fakeServer();
  const [one, two] = [await socket(server), await socket(server)];
  for (const { say } of [one, two]) say({ type: "subscribe", id: 2, topic: "news" });
  await server.settled();
  server.hold("acks");
  one.say({ type: "publish", id: 3, topic: "news", data: 1 });
  await server.settled();
  assert.deepEqual(one.types(), ["welcome", "subscribed", "items"]);
  server.release();
  await server.settled();
  assert.equal(one.types().at(-1), "ack");
  server.stall();
  server.publish("news", 2);
  one.say({ type: "ping", id: 4 });
  await server.settled();
  assert.deepEqual([one.heard.length, two.heard.length, one.ws.readyState], [4, 3, 1]);
  server.stop();
  assert.equal((await one.closed).code, 1006);
  await assert.rejects(get(server, "/v1/poll?topic=news"), TypeError);
  const refused = new server.options.WebSocket("ws://fake/v1/ws");
  assert.equal(await new Promise((done) => refused.addEventListener("close", ({ code }) => done(code))), 1006);
  server.start();
  await Promise.all([socket(server), socket(server)]);
  await server.settled();
});

test("a poll gives what exists, waits for what comes, and continues by its link", async () => {
  const server = fakeServer();
  server.publish("news", 1);
  const first = await get(server, "/v1/poll?topic=news");
  assert.deepEqual(places((await first.json()).items), ["7-1"]);
  const [, link] = /<(.+)>; rel="next"/.exec(first.headers.get("Link"));
  const etag = first.headers.get("ETag");
  assert.equal((await get(server, link, { headers: { "If-None-Match": etag } })).status, 304);
  const long = get(server, `${link}&wait=20`);
  await server.settled();
  server.publish("news", 2);
  const { items, topics } = await (await long).json();
  assert.deepEqual([places(items), topics.news.from], [["7-2"], "7-1"]);
  const older = await (await get(server, "/v1/poll?topic=news&from=7-0&limit=1")).json();
  assert.deepEqual([places(older.items), older.more], [["7-1"], true]);
  const late = await get(server, "/v1/poll?topic=news&min_position=7-3");
  assert.deepEqual([late.status, (await late.json()).code], [503, "not_ready"]);
});

test("an event stream carries the same, and breaks when it is cut", async () => {
  const server = fakeServer();
  server.publish("news", 1);
  const answer = await get(server, "/v1/sse?topic=news&topic=chat&from=7-0&from=latest");
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  const until = async (wanted) => {
    while (!text.includes(wanted)) text += (await reader.read()).value;
  };
  await until('"position":"7-1"');
  server.publish("chat", "hi", { event: "line" });
  await until("event: line\ndata: {");
  assert.match(text, /^retry: 1000\n\nevent: \$subscribed\ndata: \{"type":"subscribed","topic":"news"/);
  server.cut();
  await assert.rejects(reader.read(), /cut/);
});

test("a batch answers line by line", async () => {
  const server = fakeServer();
  const body = ['{"topic":"news","data":"a"}', '{"topic":"*","data":"b"}', "no"].join("\n");
  const token = `x.${btoa('{"sub":"anna"}')}.y`;
  const answer = await get(server, "/v1/publish/batch", { method: "POST", body, headers: { Authorization: `Bearer ${token}` } });
  const lines = (await answer.text()).trim().split("\n").map(JSON.parse);
  assert.deepEqual(lines.map(({ ack, error }) => ack?.position ?? error.code), ["7-1", "invalid_topic", "invalid_argument"]);
  assert.deepEqual(server.messages("news").map(({ data, by }) => [data, by]), [["a", "anna"]]);
  assert.equal((await get(server, "/v1/nothing")).status, 404);
});

test("a refused request names its topic", async () => {
  const { options } = fakeServer({ auth: { anonymous: { subscribe: ["news.*"] } } });
  const refusal = async (topics) => {
    const response = await options.fetch(`http://fake/v1/poll?${new URLSearchParams(topics.map((topic) => ["topic", topic]))}`);
    const { code, topic } = await response.json();
    return `${code} ${topic}`;
  };
  assert.equal(await refusal(["news.1", "news.ü"]), "invalid_topic news.ü");
  assert.equal(await refusal(["news.1", "chat"]), "unauthenticated chat");
  assert.equal(await refusal(Array.from({ length: 102 }, (_, n) => `news.${n}`)), "limit_exceeded news.100");
});

test("a rejoin with old data does not replace newer data", async () => {
  const server = fakeServer();
  server.join("chat", { member: "anna", data: "busy" });
  await server.options.fetch('http://fake/v1/poll?join=chat&member=anna&data="free"&data_age_ms=60000');
  assert.deepEqual(server.members("chat").members, [{ id: "anna", data: "busy" }]);
});

test("an admin call says that the in-memory node does not offer it", async () => {
  const client = connect("http://fake", fakeServer().options);
  await assert.rejects(admin(client).rules(), { code: "unsupported", message: /no admin API/ });
  client.close();
});

test("a batch is answered before the event loop turns, so a simulated clock cannot overtake it", async () => {
  const server = fakeServer(), body = new Blob(['{"topic":"news","data":1}']);
  server.options.fetch("http://fake/v1/publish/batch", { method: "POST", body });
  await new Promise((done) => setImmediate(done));
  assert.equal(server.messages("news").length, 1);
});
