// Topics that end, under faults that only the in-memory node can inject, and in several tabs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { streamText } from "ai";
import { MockLanguageModelV3 } from "ai/test";
import { createResumableStreamContext } from "../src/ai.js";
import { connect } from "../src/index.js";
import { tabs } from "../src/tabs.js";
import { fakeServer } from "../src/testing.js";
import { aborted, all, brief, TRANSPORTS } from "./suite/support.js";
import { eventually, session } from "./users.js";

const rules = { "run.>": { end_after: "30s", retain_count: 10_000 } };

function open(t, server, options) {
  const client = connect("http://fake", { ...server.options, ...options });
  t.after(() => client.close());
  return client;
}

for (const via of TRANSPORTS) {
  test(`${via}: a reader that was away gets the rest and the end, and then makes no request`, async (t) => {
    const server = fakeServer({ rules }), fetch = t.mock.fn(server.options.fetch), client = open(t, server, { transports: [via], fetch });
    const items = client.items("run.1", { from: "first" });
    server.publish("run.1", "a");
    assert.equal((await items.next()).value.data, "a");
    // A poll can only be cut once it waits.
    await server.settled();
    server.cut();
    server.publish("run.1", "b");
    server.abandon("run.1");
    await server.settled();
    const requests = fetch.mock.callCount();
    assert.deepEqual((await all(items)).map(brief), ["b", "<abandoned>"]);
    await server.settled();
    assert.equal(fetch.mock.callCount(), requests);
  });

  test(`${via}: tabs that share a connection each get all messages before the end`, async (t) => {
    const server = fakeServer({ rules });
    let release;
    const released = new Promise((done) => (release = done));
    const slow = t.mock.fn(async (url, init) => {
      const response = await server.options.fetch(url, init);
      return url.includes("from=first") ? released.then(() => response) : response;
    });
    const tab = (options) => open(t, server, { transports: [via], share: tabs(`anna ${via}`), ...options });
    server.publish("run.1", "a");
    const first = tab().subscribe("run.1", () => {});
    await first.ready;
    const second = tab({ fetch: slow }), late = all(second.items("run.1", { from: "first" }));
    await eventually(() => slow.mock.callCount(), 1);
    await server.settled();
    server.publish("run.1", "b", { end: "done" });
    await first.done;
    release();
    assert.deepEqual((await late).map(brief), ["a", "b<done>"]);
    assert.deepEqual((await all(second.items("run.1", { from: "earliest" }))).map(brief), ["a", "b<done>"]);
  });
}

test("a Stop is recognized although the response to an earlier attempt was lost", async (t) => {
  const server = fakeServer({ rules }), client = open(t, server), run = await client.open("run.1");
  server.publish("run.1", "", { end: "stopped" });
  server.refuse("outcome_unknown");
  await run.write("a");
  await aborted(run.signal);
  assert.equal(await run.end(), "stopped");
});

test("more runs than the queue holds are opened and stopped at once", async (t) => {
  const client = open(t, fakeServer({ rules })), topics = Array.from({ length: 1100 }, (_, index) => `run.${index}`);
  await Promise.all(topics.map(client.open));
  assert.deepEqual(new Set(await Promise.all(topics.map((topic) => client.stop(topic)))), new Set(["stopped"]));
});

test("a logout aborts a run, and drops the buffered messages of a private topic that has ended", async (t) => {
  t.mock.method(console, "error", () => {});
  const server = fakeServer({ rules, auth: { anonymous: { subscribe: ["news"] } } }), app = session(t, server, { user: "anna", rooms: ["run.>"] });
  const run = await app.client.open("run.1"), items = app.client.items("run.2", { from: "first" });
  server.publish("run.2", "secret", { end: "done" });
  await server.settled();
  await app.change({ user: "" });
  await assert.rejects(items.next(), { code: "unauthenticated" });
  assert.equal(run.signal.reason.code, "signed_out");
  await app.change({ user: "ben" });
  await assert.rejects(run.fail(), { code: "signed_out" });
});

test("a stopped node abandons nothing, and neither does one whose rule was removed", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const server = fakeServer({ rules }), ends = () => server.messages("run.1").map(({ end }) => end);
  server.publish("run.1", "a");
  server.stop();
  t.mock.timers.tick(60_000);
  server.start();
  t.mock.timers.tick(29_999);
  assert.deepEqual(ends(), [undefined]);
  t.mock.timers.tick(1);
  assert.deepEqual(ends(), [undefined, "abandoned"]);

  server.publish("run.2", "a");
  await server.options.fetch("http://fake/v1/rules?pattern=run.>", { method: "DELETE" });
  t.mock.timers.tick(60_000);
  assert.equal(server.messages("run.2").length, 1);
});

test("the chunks of a stream are joined for 50 ms", async (t) => {
  const server = fakeServer({ rules }), streams = createResumableStreamContext({ fanfare: open(t, server) });
  let model;
  await streams.createNewResumableStream("1", () => new ReadableStream({ start: (controller) => void (model = controller) }));
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const after = async (ms, ...chunks) => {
    t.mock.timers.tick(ms);
    for (const chunk of chunks) model.enqueue(chunk);
    await server.settled();
    return server.messages("run.1").slice(1).map(brief);
  };
  assert.deepEqual(await after(0, "a", "b"), ["a"]);
  assert.deepEqual(await after(49, "c"), ["a"]);
  assert.deepEqual(await after(1), ["a", "bc"]);
  t.mock.timers.reset();
  await streams.stop("1");
});

test("a stream that cannot be published fails, but does not abort the model", async (t) => {
  const logged = t.mock.method(console, "error", () => {}), server = fakeServer({ rules });
  const streams = createResumableStreamContext({ fanfare: open(t, server) }), signal = streams.signal("1");
  const copy = await streams.createNewResumableStream("1", () => {
    server.refuse("limit_exceeded");
    return new ReadableStream({ start: (controller) => controller.enqueue("a") });
  });
  await assert.rejects(all(copy), { code: "limit_exceeded" });
  await eventually(() => server.messages("run.1").at(-1).end, "failed");
  assert.deepEqual([signal.aborted, logged.mock.callCount()], [false, 1]);
});

test("the AI SDK reports a Stop to `onFinish`, although the user has left", async (t) => {
  const server = fakeServer({ rules }), streams = createResumableStreamContext({ fanfare: open(t, server) }), onFinish = t.mock.fn();
  const doStream = async ({ abortSignal }) => ({
    stream: new ReadableStream({
      start(controller) {
        controller.enqueue({ type: "text-start", id: "text" });
        controller.enqueue({ type: "text-delta", id: "text", delta: "To be" });
        abortSignal.addEventListener("abort", () => controller.error(abortSignal.reason));
      },
    }),
  });
  const result = streamText({ model: new MockLanguageModelV3({ doStream }), prompt: "Well?", abortSignal: streams.signal("1") });
  const consumeSseStream = ({ stream }) => streams.createNewResumableStream("1", () => stream);
  result.toUIMessageStreamResponse({ onFinish, consumeSseStream }).body.cancel();
  await eventually(() => server.messages("run.1").some(({ data }) => data.includes("To be")), true);
  await streams.stop("1");
  const finished = () => onFinish.mock.calls.map(({ arguments: [{ isAborted, responseMessage }] }) => [isAborted, responseMessage.parts.at(-1).text]);
  await eventually(finished, [[true, "To be"]]);
});
