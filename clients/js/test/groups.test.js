// Many topics and joins over HTTP: few requests, short URLs, and refusals that concern one topic.

import assert from "node:assert/strict";
import { beforeEach, mock, test } from "node:test";
import { join } from "../src/presence.js";
import { pass, scripted, settle, stopTime } from "./scripted.js";

stopTime();
beforeEach(() => void mock.method(console, "error", () => {}));

const names = (count, prefix = "t") => Array.from({ length: count }, (_, n) => `${prefix}.${n}`);
const topicsOf = ({ url }) => [...url.searchParams.getAll("topic"), ...url.searchParams.getAll("join")];

/** Serves requests until there are no new ones, and returns those that stay open. `refuse` gives a body and a status, or nothing. */
async function serve(requests, refuse) {
  await settle();
  for (let n = 0; n < requests.length; n++) {
    const request = requests[n], { pathname, searchParams } = request.url, refusal = refuse(request), topics = searchParams.getAll("topic");
    if (request.ended || request.served || searchParams.get("wait") === "25") continue;
    request.served = true;
    if (refusal || pathname === "/v1/poll") {
      request.finished = true;
      await request.json(...(refusal ?? [{ topics: Object.fromEntries(topics.map((topic) => [topic, { head: "7-0" }])), items: [] }]));
    } else {
      const write = await request.stream();
      await write(`retry: 1000\n\n${topics.map((topic) => `data: ${JSON.stringify({ type: "subscribed", topic, head: "7-0" })}\n\n`).join("")}`);
    }
    await settle();
  }
  return requests.filter(({ ended, finished }) => !ended && !finished);
}

const kinds = { topic: (client, topic) => client.subscribe(topic, () => {}), join: (client, topic) => join(client, topic, { member: "anna" }) };

for (const via of ["sse", "poll"]) {
  for (const [kind, begin] of Object.entries(kinds)) {
    test(`over ${via}, a ${kind} that an older node refuses without naming it fails alone, and the rest share one request`, async () => {
      const { client, requests } = scripted({ transports: [via] }), failed = [];
      for (const topic of ["bad.1", ...names(20), "bad.2", ...names(20, "u")]) begin(client, topic).done.catch(() => failed.push(topic));
      const open = await serve(requests, (request) => (topicsOf(request).some((topic) => topic.startsWith("bad")) ? [{ code: "invalid_topic", advice: "give_up" }, 400] : undefined));
      assert.deepEqual([failed, open.map((request) => topicsOf(request).length)], [["bad.1", "bad.2"], [40]]);
    });

    test(`over ${via}, 100 long ${kind}s are split for a proxy, and again after a 414`, async () => {
      for (const [limit, most] of [[8000, 2], [4000, 4]]) {
        const { client, requests } = scripted({ transports: [via] });
        for (const topic of names(100, "x".repeat(80))) begin(client, topic);
        const open = await serve(requests, ({ url }) => (url.href.length > limit ? ["<h1>414</h1>", 414] : undefined));
        assert.deepEqual([open.flatMap(topicsOf).length, open.length <= most, client.status.state], [100, true, "live"]);
      }
    });
  }
}

test("the topic beyond a node's limit fails, not one that was served", async () => {
  const { client, requests } = scripted({ transports: ["sse"] });
  const refuse = (request) => (topicsOf(request).length > 10 ? [{ code: "limit_exceeded", advice: "give_up" }, 403] : undefined);
  for (const topic of names(10)) client.subscribe(topic, () => {});
  await serve(requests, refuse);
  const extra = client.subscribe("extra", () => {});
  assert.deepEqual((await serve(requests, refuse)).map(topicsOf), [names(10)]);
  await assert.rejects(extra.ready, { code: "limit_exceeded" });
});

test("a topic that no URL can hold fails alone", async () => {
  const { client, requests } = scripted({ transports: ["sse"] });
  client.subscribe("news", () => {});
  const huge = client.subscribe("x".repeat(9000), () => {});
  const open = await serve(requests, ({ url }) => (url.href.length > 8000 ? ["", 414] : undefined));
  assert.deepEqual(open.map(topicsOf), [["news"]]);
  await assert.rejects(huge.ready, { code: "http_414" });
});

test("an anonymous client keeps its public topics when a private one is refused", async () => {
  const { client, requests } = scripted({ transports: ["sse"], name: "shop" });
  client.subscribe("news", () => {});
  const inbox = client.subscribe("inbox", () => {});
  const open = await serve(requests, (request) => (topicsOf(request).includes("inbox") ? [{ code: "unauthenticated", advice: "reauthenticate", topic: "inbox" }, 401] : undefined));
  assert.deepEqual(open.map(({ url }) => url.search), ["?topic=news&from=latest&heartbeat=15&_client=shop"]);
  await assert.rejects(inbox.ready, { code: "unauthenticated", topic: "inbox" });
});

test("a proxy's refusal is final only after every transport was tried", async () => {
  const { client, sockets, requests } = scripted();
  client.subscribe("news", () => {});
  await settle();
  await sockets[0].drop();
  await pass(600);
  await requests[0].json("<h1>403</h1>", 403);
  await pass(1100);
  assert.equal(requests[1]?.url.pathname, "/v1/poll");
  await requests[1].json("this port speaks TLS\n", 400);
  assert.deepEqual([client.status.state, client.status.why.message], ["closed", "http_400: this port speaks TLS"]);
});

test("a refusal that is cut inside its body is repeated", async () => {
  const bodies = [new ReadableStream({ pull: (stream) => stream.error(new TypeError("terminated")) }), '{"code":"forb'];
  const headers = { "content-type": "application/problem+json" };
  const fetch = async () => (bodies.length ? new Response(bodies.shift(), { status: 403, headers }) : new Promise(() => {}));
  const { client } = scripted({ transports: ["poll"], fetch });
  client.subscribe("news", () => {});
  await pass(2000);
  assert.deepEqual([bodies.length, client.status.state], [0, "connecting"]);
});

test("each poll of a join tells the age of its data, unless the node does not know that parameter", async () => {
  const { client, requests } = scripted({ transports: ["poll"] });
  const me = join(client, "chat", { member: "anna", data: "away" });
  await settle();
  await pass(2000);
  await requests[0].json({});
  await requests[1].json({ code: "invalid_argument", advice: "give_up", field: "data_age_ms" }, 400);
  await requests[2].json({});
  me.update("back");
  await settle();
  assert.deepEqual(requests.map(({ url }) => url.searchParams.get("data_age_ms")), [null, "2000", null, null, null]);
});

for (const via of ["sse", "poll"]) {
  /** Joins, lets time pass, and has an update refused. */
  async function afterRefusedUpdate(time) {
    const { client, requests } = scripted({ transports: [via] });
    const me = join(client, "chat", { member: "anna", data: "old" });
    const answer = () => serve(requests, ({ url }) => (url.searchParams.get("data") === '"bad"' ? [{ code: "invalid_argument", advice: "give_up", field: "data" }, 400] : undefined));
    await answer();
    await pass(time);
    const refused = assert.rejects(me.update("bad"), { code: "invalid_argument" });
    await answer();
    await refused;
    return requests;
  }
  const ageOf = ({ url }) => Number(url.searchParams.get("data_age_ms"));

  test(`over ${via}, a refused update does not make the previous data look new`, async () => {
    const requests = await afterRefusedUpdate(10_000);
    assert.equal(ageOf(requests.at(-1)), 10_000);
  });
}

test("a join survives a proxy that refuses event streams, also if its refusal comes before that of the topics", async () => {
  const { client, requests } = scripted({ transports: ["sse", "poll"] }), seen = [];
  client.subscribe("news", () => {});
  join(client, "chat", { member: "anna" }).ready.then(() => seen.push("joined"), ({ code }) => seen.push(code));
  await settle();
  requests.sort((a, b) => b.url.searchParams.has("join") - a.url.searchParams.has("join"));
  const refuse = ({ url }) => (url.pathname === "/v1/sse" ? ["<h1>403</h1>", 403] : undefined);
  await serve(requests, refuse);
  await pass(1100);
  await serve(requests, refuse);
  assert.deepEqual([seen, client.status.via], [["joined"], "poll"]);
});
