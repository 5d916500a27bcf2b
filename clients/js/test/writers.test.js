// Streams without holes, bulk publishing, and what may be published.

import assert from "node:assert/strict";
import { test } from "node:test";
import { toFrame } from "../src/content.js";
import { pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

async function connected(options) {
  const all = scripted({ transports: ["ws"], ...options });
  all.client.subscribe("other", () => {});
  await settle();
  await all.sockets[0].accept();
  return { ...all, socket: all.sockets[0] };
}

/** Handles a rejection without the client noticing, as a global handler of unhandled rejections does. */
const ignore = (promise) => Promise.prototype.then.call(promise, undefined, () => {});
const codeOf = (promise) => promise.then(() => "acked", ({ code }) => code);
const count = (length, make) => Array.from({ length }, (_, n) => make(n));

test("messages behind one that timed out fail, too, and other topics go on", async () => {
  const { client, socket, sockets } = await connected({ timeout: 2000 });
  await socket.drop();
  const codes = [codeOf(client.publish("run", "To "))];
  await pass(1500);
  codes.push(codeOf(client.publish("run", "be")), codeOf(client.publish("chat", "hi")));
  await pass(700);
  await sockets.at(-1).accept();
  assert.deepEqual((await sockets.at(-1).ack()).map(({ data }) => data), ["hi"]);
  assert.deepEqual(await Promise.all(codes), ["unreachable", "earlier_failed", "acked"]);
});

test("a failure that nobody has seen blocks its topic until one is seen, or for a minute", async () => {
  const { client, socket, sockets } = await connected({ timeout: 1000, heartbeat: 100_000 });
  await socket.drop();
  for (const topic of ["run", "metrics"]) ignore(client.publish(topic, "lost"));
  await pass(1200);
  const next = sockets.at(-1);
  await next.accept("7-0", { heartbeat_ms: 100_000 });
  for (const topic of ["run", "metrics"]) ignore(client.publish(topic, "after the hole"));
  await settle();
  assert.deepEqual(next.take("publish"), []);
  await assert.rejects(client.publish("run", "done"), (error) => error.code === "earlier_failed" && error.cause.code === "unreachable");
  client.publish("run", "starting over");
  await settle();
  assert.equal((await next.ack()).length, 1);
  await pass(60_000);
  ignore(client.publish("metrics", "later"));
  await settle();
  assert.equal((await next.ack()).length, 1);
});

/** Returns a connected client whose message to `run` timed out more than a minute ago, without anybody seeing that. */
async function longAfterFailure() {
  const { client, socket, sockets } = await connected({ timeout: 1000, heartbeat: 100_000 });
  await socket.drop();
  ignore(client.publish("run", "lost"));
  await pass(1200);
  await sockets.at(-1).accept("7-0", { heartbeat_ms: 100_000 });
  await pass(60_000);
  return { client, sockets, socket: sockets.at(-1) };
}

test("the awaited end of a stream fails, however long ago its hole was", async () => {
  const { client, socket } = await longAfterFailure();
  for (const word of ["a", "b"]) ignore(client.publish("run", word));
  const end = codeOf((async () => await client.publish("run", "done"))());
  await settle();
  assert.deepEqual((await socket.ack()).map(({ data }) => data), ["a", "b"]);
  assert.equal(await end, "earlier_failed");

  const next = codeOf(client.publish("run", "starting over"));
  await settle();
  await socket.ack();
  assert.equal(await next, "acked");
});

test("a second failure that nobody sees blocks its topic for another minute", async () => {
  const { client, socket, sockets } = await longAfterFailure();
  await socket.drop();
  ignore(client.publish("run", "lost too"));
  await pass(1200);
  await sockets.at(-1).accept();
  ignore(client.publish("run", "after the hole"));
  await settle();
  assert.deepEqual(sockets.at(-1).take("publish"), []);
});

test("a message without room blocks its topic if nobody sees that", async () => {
  const { client, socket } = await connected();
  for (let n = 0; n < 1001; n++) ignore(client.publish("run", n));
  await settle();
  await socket.ack();
  const done = codeOf(client.publish("run", "done"));
  while ((await socket.ack()).length);
  assert.equal(await done, "earlier_failed");
});

test("a writer waits for room, and sends its last message after all acks", async () => {
  const { client, socket } = await connected();
  const writer = client.stream("run"), batches = [];
  let written = 0;
  const ended = (async () => {
    for (; written < 1500; written++) await writer.write(written);
    return writer.end("", { event: "done" });
  })();
  await settle();
  assert.equal(written, 500);
  for (let batch; (batch = await socket.ack()).length; ) batches.push(batch.map(({ data, event }) => event ?? data));
  assert.deepEqual([batches.pop(), batches.flat()], [["done"], count(1500, (n) => n)]);
  assert.equal((await ended).position, "7-1501");
  await assert.rejects(writer.write(1), { code: "closed" });
});

test("after any failure a writer sends nothing more", async () => {
  const { client, socket } = await connected();
  const writer = client.stream("run");
  for (let n = 0; n < 100; n++) await writer.write(n);
  await settle();
  await socket.say({ type: "error", id: socket.take("publish")[0].id, code: "invalid_argument", outcome: "not_placed", advice: "give_up" });
  await assert.rejects(writer.write(100), { code: "invalid_argument" });
  await assert.rejects(writer.end("done"), { code: "invalid_argument" });
  assert.deepEqual(socket.take("publish"), []);
});

test("publishMany sends 10,000 messages, and leaves room for others", async () => {
  const { client, socket } = await connected();
  const acks = client.publishMany(count(10_000, (n) => ({ topic: `user.${n}`, data: n })).values());
  await settle();
  const single = client.publish("chat", "hi");
  while ((await socket.ack()).length);
  assert.deepEqual((await acks).map(({ topic }) => topic), count(10_000, (n) => `user.${n}`));
  await single;
});

test("publishMany reports the result of every message", async () => {
  const { client, socket } = await connected();
  const failed = client.publishMany([{ topic: "a", data: "x".repeat(1_100_000) }, { topic: "a", data: 1, event: "e" }, null]).catch((error) => error);
  await settle();
  await socket.ack();
  const { code, outcome, results } = await failed;
  assert.deepEqual([code, outcome, results.map((one) => one.code ?? one.position)], ["some_failed", "none", ["payload_too_large", "7-1", "invalid_argument"]]);
});

test("in an outage publishMany ends after one timeout", async () => {
  const { client, socket } = await connected({ timeout: 2000 });
  await socket.drop();
  let error;
  client.publishMany(count(3000, (n) => ({ topic: `user.${n}`, data: n }))).catch((given) => (error = given));
  await settle();
  await pass(2200);
  assert.deepEqual([error.outcome, error.results.length, error.cause.code], ["not_placed", 3000, "unreachable"]);
});

test("binary data of every type is sent as bytes, in order", async () => {
  const { client, socket } = await connected();
  const { buffer } = new Uint8Array([9, 9, 1, 2]);
  const all = [new Blob([new Uint8Array([1, 2])], { type: "image/png" }), buffer.slice(2), new DataView(buffer, 2), new Uint16Array(buffer, 2)];
  for (const data of all) client.publish("files", data);
  const sent = [];
  while (sent.length < all.length) sent.push(...(await socket.ack()));
  assert.deepEqual(sent.map(({ data_base64, content_type }) => [data_base64, content_type]), [["AQI=", "image/png"], ...count(3, () => ["AQI=", undefined])]);
});

test("what JSON would lose, and what is too large, fails alone and at once", async () => {
  const { client, socket } = await connected();
  const lossy = [new Map([[1, 2]]), { ids: new Set([1]) }, { file: new ArrayBuffer(1) }, 1n].map((data) => codeOf(client.publish("chat", data)));
  const large = client.publish("chat", "ü".repeat(600_000)).catch(({ message }) => message);
  client.publish("chat", "x".repeat(65_536));
  await settle();
  assert.equal((await socket.ack()).length, 1);
  assert.deepEqual(await Promise.all(lossy), count(4, () => "invalid_payload"));
  assert.match(await large, /^payload_too_large: .*64 KiB/);
});

test("batches stay below 1 MB, are split after a proxy's 413, and keep their order", async () => {
  const { client, requests } = scripted();
  const acks = Promise.all(count(40, (n) => client.publish("files", String(n).padEnd(40_000))));
  const placed = [];
  await settle();
  for (let n = 0; n < requests.length; n++) {
    const text = await requests[n].text(), lines = text.split("\n").map((line) => JSON.parse(line));
    assert.ok(text.length < 1e6);
    if (text.length > 200_000) await requests[n].json("<h1>413</h1>", 413);
    else await requests[n].json(lines.map(({ data }, index) => JSON.stringify({ index, ack: { position: `7-${placed.push(Number(data))}` } })).join("\n"));
    await settle();
  }
  assert.deepEqual(placed, count(40, (n) => n));
  await acks;
});

test("a proxy that forbids publishing fails the message, not the subscriptions", async () => {
  const { client, requests } = scripted({ transports: ["sse"] });
  client.subscribe("news", () => {});
  await settle();
  await (await requests[0].stream())({ type: "subscribed", topic: "news", head: "7-0" });
  const refused = assert.rejects(client.publish("news", 1), { code: "http_403", outcome: "not_placed" });
  await settle();
  await requests[1].json("<h1>403</h1>", 403);
  await refused;
  assert.equal(client.status.state, "live");
});

test("a message in flight may have been sent, even if a poll then finds no node", async () => {
  const { client, requests } = scripted({ transports: ["poll"] });
  client.subscribe("news", () => {});
  await settle();
  await requests[0].json({ topics: { news: { head: "7-0" } }, items: [] });
  const failed = client.publish("news", 1).catch((error) => error);
  await settle();
  await requests[1].fail();
  client.close();
  await pass(5100);
  assert.equal((await failed).outcome, "unknown");
});

test("a failed handshake is not_placed, and the error names its cause", async () => {
  const cause = new TypeError("fetch failed", { cause: Object.assign(new Error("self-signed certificate"), { code: "DEPTH_ZERO_SELF_SIGNED_CERT" }) });
  const { client } = scripted({ timeout: 1000, fetch: () => Promise.reject(cause) });
  const errors = [];
  for (const call of [client.publish("news", 1), client.page("news")]) call.catch((error) => errors.push(error));
  await settle();
  await pass(1200);
  assert.deepEqual(errors.map(({ outcome }) => outcome).sort(), ["none", "not_placed"]);
  for (const error of errors) assert.deepEqual([error.cause, /self-signed certificate/.test(error.message)], [cause, true]);
});

test("it publishes and reads without `crypto` and `AbortSignal.timeout`", async (t) => {
  t.mock.getter(globalThis, "crypto", () => undefined);
  t.mock.method(AbortSignal, "timeout", () => assert.fail("React Native lacks it"));
  const { client, requests } = scripted();
  for (const call of [client.publish("news", 1), client.page("news")]) call.catch(() => {});
  await settle();
  assert.deepEqual(requests.map(({ url }) => url.pathname).sort(), ["/v1/poll", "/v1/publish/batch"]);
});

for (const options of [{ patience: 1000 }, { timeout: 1000, patience: 60_000 }]) {
  test(`\`patience\` is an alias of \`timeout\`, which takes precedence: ${JSON.stringify(options)}`, async () => {
    const { client } = scripted({ ...options, fetch: () => Promise.reject(new TypeError("connect ECONNREFUSED")) });
    const codes = [];
    for (const call of [client.publish("news", 1), client.page("news")]) call.catch((error) => codes.push(error.code));
    await settle();
    await pass(1200);
    assert.deepEqual(codes, ["unreachable", "unreachable"]);
  });
}

test("a writer sends nothing behind a message whose key or condition may be refused", async () => {
  for (const options of [{ key: "order-17" }, { expect: "7-1" }]) {
    const { client, socket } = await connected();
    const writer = client.stream("run");
    await Promise.all([writer.write("a"), writer.write("b", options), writer.write("c"), writer.write("d")]);
    await settle();
    assert.deepEqual((await socket.ack()).map(({ data }) => data), ["a", "b"]);
    assert.deepEqual((await socket.ack()).map(({ data }) => data), ["c", "d"]);
  }
});

test("a proxy may have forwarded the start of a batch that is too large for it", async () => {
  const { client, requests } = scripted();
  const results = Promise.allSettled([client.publish("a", 1), client.publish("b", 2)]);
  await settle();
  await requests[0].json("<h1>413</h1>", 413);
  await requests[1].json("<h1>403</h1>", 403);
  await requests[2].json("<h1>413</h1>", 413);
  // A message that is too large by itself cannot have been forwarded whole.
  assert.deepEqual((await results).map(({ reason }) => reason.outcome), ["unknown", "not_placed"]);
});

test("a message that finds the window full is sent with the next ack, and a later one at once", async () => {
  const { client, socket } = await connected();
  const write = async (data) => {
    client.publish("run", data);
    await settle();
  };
  for (let n = 0; n < 66; n++) await write(n);
  assert.equal((await socket.ack()).length, 64);
  assert.deepEqual((await socket.ack()).map(({ data }) => data), [64, 65]);
  await write("later");
  assert.deepEqual((await socket.ack()).map(({ data }) => data), ["later"]);
});

test("a text without options becomes the same frame as one with empty options", () => {
  const keyless = ({ frame, size, large, loading }) => ({ size, large, loading, frame: { ...frame, key: frame.key.length } });
  for (const text of ["", "word ", '"\n\\', "größer 🎺", "\ud83c", "\0".repeat(9990), "\0".repeat(50_000), "€".repeat(30_000)]) {
    assert.deepEqual(keyless(toFrame("run.1", text)), keyless(toFrame("run.1", text, {})));
  }
});
