// Readers of an earlier release follow topics that end and a topic with state, each through a relay that counts its requests.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../lib/until.mjs";

/**
 * @typedef {{ edge: string, grpc: string }} Node Its addresses, as `HOST:PORT`.
 * @typedef {object} Library
 * @property {string} name
 * @property {string[]} transports
 * @property {(topic: string, transport: string, url: string) => string[]} command A program that reads the topic from its start at this
 *   address, and prints each item as a line of JSON.
 * @property {Record<string, string>} [env]
 */

/** A reader that keeps retrying does so several times in this time. Nothing else can show that it has stopped. */
const WATCH_MS = 5000;
/** A stream may reconnect once after the end. The second limit, for polls, is for each second. */
const MAX_RECONNECTS = 1, MAX_POLLS = 3;
/** A loop on one connection has no new requests, but exceeds this. */
const MAX_BYTES = 16_000;

/** The messages of each topic. Readers begin after the first, or in `run.over` after all. */
const TOPICS = {
  "run.live": [{ data: "one" }, { data: "", event: "fanfare.keepalive" }, { data: "two", end: "done" }],
  "run.over": [{ data: "one" }, { data: "", end: "stopped" }],
  "board.main": [{ data: "one", set: "a" }, { data: "two", set: "a", author: "anna" }, { data: "", unset: "a" }],
};

/** @param {Node} node @param {string} topic @param {object[]} messages */
async function publish(node, topic, messages) {
  for (const message of messages) {
    const body = JSON.stringify({ topic, key: randomUUID(), ...message });
    await until(`an ack of ${body}`, async () => {
      const response = await fetch(`http://${node.edge}/v1/publish/batch`, { method: "POST", headers: { "Content-Type": "application/x-ndjson" }, body });
      const { ack, error } = JSON.parse((await response.text()).split("\n")[0]);
      assert.notEqual(error?.advice, "give_up", error?.detail);
      return ack;
    });
  }
}

/** Passes connections on to `address`, and counts what their clients send. @param {string} address */
async function startRelay(address) {
  const [host, port] = address.split(":"), sent = { requests: 0, bytes: 0 };
  const server = createServer((client) => {
    const upstream = connect(Number(port), host);
    client.on("data", (bytes) => {
      sent.bytes += bytes.length;
      // The second form begins a connection of gRPC.
      sent.requests += bytes.toString("latin1").match(/GET \/v1\/|PRI \* HTTP/g)?.length ?? 0;
    });
    for (const [from, to] of [[client, upstream], [upstream, client]]) from.on("error", () => to.destroy()).pipe(to);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { sent, server, url: `http://127.0.0.1:${server.address().port}` };
}

/** @param {Node} node @param {Library} library @param {string} transport @param {keyof TOPICS} topic */
async function startReader(node, library, transport, topic) {
  const relay = await startRelay(transport === "grpc" ? node.grpc : node.edge);
  const [program, ...args] = library.command(topic, transport, relay.url);
  const child = spawn(program, args, { env: { ...process.env, ...library.env }, stdio: ["ignore", "pipe", "pipe"] });
  const reader = { name: `${library.name} over ${transport} on ${topic}`, transport, topic, relay, child, items: [], errors: "" };
  createInterface({ input: child.stdout }).on("line", (line) => reader.items.push(JSON.parse(line)));
  child.stderr.on("data", (text) => { reader.errors += text; });
  return reader;
}

/** @typedef {Awaited<ReturnType<typeof startReader>>} Reader */

/** @param {Reader[]} readers @param {(reader: Reader) => number} count */
async function untilEachHas(readers, count) {
  for (const reader of readers) {
    const arrived = until(`the messages of ${reader.name}`, () => reader.items.length >= count(reader));
    await arrived.catch((error) => assert.fail(`${error.message}\n${reader.errors}`));
  }
}

/** @param {Reader} reader @param {{ requests: number, bytes: number }} before What it had sent before the last messages. @param {number} seconds */
function verifyReader({ name, transport, topic, relay, child, items, errors }, before, seconds) {
  assert.deepEqual(items.map(({ data }) => data), TOPICS[topic].map(({ data }) => data), name);
  const isPoll = transport.endsWith("poll");
  // An event stream closes once, unless its library has named itself.
  const isReconnect = (line) => transport === "sse" && topic.startsWith("run.") && /connecting again|reconnecting in/.test(line);
  assert.deepEqual(errors.split("\n").filter((line) => line && !isReconnect(line)), [], name);
  assert.equal(child.exitCode ?? child.signalCode, null, `${name} has exited`);
  const { requests, bytes } = relay.sent;
  // A reader may need several attempts to begin, which says nothing about the end.
  const [count, limit] = [requests - before.requests, isPoll ? MAX_POLLS * seconds : MAX_RECONNECTS];
  assert.ok(count <= limit, `${name} has made ${count} requests\n${errors}`);
  assert.ok(bytes - before.bytes <= MAX_BYTES + (isPoll ? 1000 * limit : 0), `${name} has sent ${bytes} bytes`);
}

/**
 * Fails unless each reader gets every message, reports no error, and then waits. Returns their number.
 * @param {Node} node It has the rule `end_after` for `run.*`, and `state` for `board.*`. @param {Library[]} libraries
 */
export async function verify(node, libraries) {
  const early = (topic) => (topic === "run.over" ? TOPICS[topic].length : 1), topics = Object.keys(TOPICS), readers = [];
  for (const topic of topics) await publish(node, topic, TOPICS[topic].slice(0, early(topic)));
  try {
    for (const library of libraries) {
      for (const transport of library.transports) {
        for (const topic of topics) readers.push(await startReader(node, library, transport, topic));
      }
    }
    await untilEachHas(readers, ({ topic }) => early(topic));
    const [before, began] = [readers.map(({ relay }) => ({ ...relay.sent })), performance.now()];
    for (const topic of topics) await publish(node, topic, TOPICS[topic].slice(early(topic)));
    await untilEachHas(readers, ({ topic }) => TOPICS[topic].length);
    await sleep(WATCH_MS);
    readers.forEach((reader, index) => verifyReader(reader, before[index], (performance.now() - began) / 1000));
    return readers.length;
  } finally {
    for (const { child, relay } of readers) {
      child.kill("SIGKILL");
      relay.server.close();
    }
  }
}
