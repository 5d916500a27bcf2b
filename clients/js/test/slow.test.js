// A client times out on silence, and not on the size of what it receives or sends.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../src/index.js";
import { poll } from "../src/poll.js";
import { readState } from "../src/state.js";
import { fakeServer } from "../src/testing.js";
import { message, pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();

/** Writes a text in ten parts, over 100 s. */
async function trickle(write, text) {
  const size = Math.ceil(text.length / 10);
  for (let at = 0; at < text.length; at += size) {
    await write(text.slice(at, at + size));
    await pass(10_000);
  }
}

test("a state may load for longer than the timeout, but a silent response is given up", async () => {
  const { client, requests } = scripted(), loading = readState(client, "news");
  await settle();
  await (await requests[0].stream())("{");
  await pass(16_000);
  const write = await requests[1].stream();
  await trickle(write, JSON.stringify({ head: "7-1", items: [message("7-1", "é", { set: "a" })] }));
  await write();
  assert.deepEqual([(await loading).values.get("a").data, requests.map(({ ended }) => ended)], ["é", [true, false]]);
});

for (const via of ["sse", "poll"]) {
  test(`a message may arrive slowly over ${via}`, async (t) => {
    const { client, requests } = scripted({ transports: [via] }), seen = [], topics = { news: { head: "7-0" } };
    t.after(() => client.close());
    client.subscribe("news", ({ position }) => seen.push(position));
    await settle();
    if (via === "poll") await requests[0].json({ topics, items: [] });
    const write = await requests.at(-1).stream();
    if (via === "sse") await write({ type: "subscribed", topic: "news", head: "7-0" });
    await trickle(write, via === "sse" ? `data: ${JSON.stringify(message("7-1"))}\n\n` : JSON.stringify({ topics, items: [message("7-1")] }));
    await write();
    assert.deepEqual(seen, ["7-1"]);
  });
}

test("a frame that takes a minute arrives on the third WebSocket, and a dead one is then detected as usual", async (t) => {
  const { client, sockets } = scripted({ transports: ["ws"] }), seen = [];
  t.after(() => client.close());
  client.subscribe("news", ({ position }) => seen.push(position));
  for (let count = 0; count < 3; count++) {
    while (!sockets[count]) await pass(100);
    await sockets[count].accept();
  }
  await pass(60_000);
  await sockets[2].say({ type: "items", items: [message("7-1")] });
  await pass(24_000);
  assert.deepEqual([seen, sockets[2].closed], [["7-1"], true]);
});

test("a short poll logs an outage once, and may then take any time", async (t) => {
  const warn = t.mock.method(console, "warn", () => {}), seen = [];
  let attempts = 0, body;
  async function fetch(_, { signal }) {
    if (++attempts < 3) throw new TypeError("fetch failed");
    signal.addEventListener("abort", () => body.error(signal.reason));
    return new Response(new ReadableStream({ start: (given) => (body = given) }));
  }
  t.after(poll("http://node", "news", ({ position }) => seen.push(position), { every: 100, fetch }));
  await pass(2000);
  await trickle((text) => body.enqueue(Buffer.from(text)), JSON.stringify({ cursor: "c", items: [message("7-1")] }));
  body.close();
  await settle();
  assert.deepEqual([seen, warn.mock.callCount()], [["7-1"], 1]);
});

for (const [what, sizes] of [["a large message", [1, 600e3]], ["many messages", Array(30).fill(20e3)]]) {
  test(`an uplink of 256 kbit/s carries ${what}`, async (t) => {
    const server = fakeServer({ rules: { ">": { max_payload: "1MiB" } } });
    async function fetch(url, init) {
      await new Promise((done) => setTimeout(done, init.body.size / 32));
      init.signal.throwIfAborted();
      return server.options.fetch(url, init);
    }
    const client = connect("http://fake", { fetch });
    t.after(() => client.close());
    let results;
    Promise.allSettled(sizes.map((size) => client.publish("news", "x".repeat(size)))).then((all) => (results = all));
    while (!results) await pass(1000);
    assert.deepEqual(results.flatMap(({ reason }) => reason?.code ?? []), []);
  });
}
