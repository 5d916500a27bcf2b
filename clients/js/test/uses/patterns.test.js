// Wildcard subscriptions on a real node, through a relay that breaks connections.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { tabs } from "../../src/tabs.js";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { relay } from "../nodes/relay.js";
import { eventually } from "../users.js";
import { SECRET, startClosed } from "./closed.js";

let cluster, tokens = 0;
before(async () => (cluster = await startClosed(1)));
after(() => cluster?.stop());

/** A client whose tokens all differ. */
function open(t, url, options) {
  const client = connect(url, { token: () => grant(SECRET, "anna", { subscribe: [">"], publish: [">"] }, 900 + ++tokens), ...options });
  t.after(() => client.close());
  return client;
}

/** Publishes numbers to seven topics, and keeps them by topic in `sent`. */
function publisher(t, prefix) {
  const client = open(t, cluster.edges), sent = {};
  let next = 0;
  const message = () => record(sent, { topic: `${prefix}.${next % 7}`, data: next++ });
  return { sent, send: (length) => client.publishMany(Array.from({ length }, message)) };
}

function record(lists, message) {
  (lists[message.topic] ??= []).push(message.data);
  return message;
}

async function follow(client, pattern) {
  const got = {}, take = (item) => record(got, item);
  await client.subscribe(pattern, take, { gap: take }).ready;
  return got;
}

for (const via of ["ws", "sse", "poll"]) {
  test(`${via}: overlapping subscriptions and tabs get every message once, across cuts and new tokens`, async (t) => {
    const way = await relay(cluster.edges[0]), { sent, send } = publisher(t, via);
    t.after(() => way.close());
    const clients = [undefined, tabs("anna"), tabs("anna")].map((share) => open(t, way.url, { transports: [via], share }));
    const [one, ...all] = await Promise.all([follow(clients[0], `${via}.1`), follow(clients[0], `${via}.*`), ...clients.map((client) => follow(client, `${via}.>`))]);
    for (const disturb of [way.cut, () => Promise.all(clients.map((client) => client.refreshToken())), way.cut]) {
      await send(20);
      await Promise.all([send(40), disturb()]);
      await eventually(() => [one[`${via}.1`], ...all], [sent[`${via}.1`], ...all.map(() => sent)]);
    }
  });
}

test("the cursor of any item resumes on any transport, but not for another pattern", async (t) => {
  const { sent, send } = publisher(t, "saved"), got = {}, client = open(t, cluster.edges), first = client.subscribe("saved.>", () => {});
  await first.ready;
  first.close();
  await send(60);
  let from = first.cursor;
  for (const via of ["poll", "poll", "ws", "sse", "poll", "ws"]) {
    let count = 0;
    for await (const item of open(t, cluster.edges, { transports: [via] }).items("saved.>", { from })) {
      from = record(got, item).cursor;
      if (++count === 10) break;
    }
  }
  assert.deepEqual(got, sent);
  t.mock.method(console, "error", () => {});
  await assert.rejects(client.subscribe("saved.*", () => {}, { from }).ready, { code: "bad_cursor" });
});

test("a replay resumes after its first item, and no other tab receives it", async (t) => {
  const { sent, send } = publisher(t, "replay");
  await send(30);
  for (const via of ["ws", "sse", "poll"]) {
    const tab = () => open(t, cluster.edges, { transports: [via], share: tabs("anna") }), live = await follow(tab(), "replay.>");
    for (let from of ["earliest", new Date(0)]) {
      const got = {};
      for (let left of [1, 29]) {
        for await (const item of tab().items("replay.>", { from })) {
          from = record(got, item).cursor;
          if (--left === 0) break;
        }
      }
      assert.deepEqual([got, live], [sent, {}]);
    }
  }
});

test("a pattern falls back to polls, and returns to a WebSocket while messages flow", async (t) => {
  const way = await relay(cluster.edges[0]), { sent, send } = publisher(t, "fallback"), client = open(t, way.url);
  t.after(() => way.close());
  way.block(/\/v1\/(ws|sse)/);
  const got = await follow(client, "fallback.>");
  await eventually(() => client.status.via, "poll");
  way.block();
  client.retry();
  await eventually(() => send(5).then(() => client.status.via), "ws");
  await send(20);
  await eventually(() => got, sent);
});
