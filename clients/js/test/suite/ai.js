// Resumable streams. Each context has a client of its own, as the processes of a backend do.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createResumableStreamContext } from "../../src/ai.js";
import { eventually } from "../users.js";
import { aborted, all, brief } from "./support.js";

const text = async (stream) => (await all(stream)).join("");
const never = () => assert.fail("the stream was made");

/** Returns a stream that the test writes. */
function source() {
  const it = { cancelled: false };
  const stream = new ReadableStream({ start: (controller) => void (it.controller = controller), cancel: () => void (it.cancelled = true) });
  return Object.assign(it, { make: () => stream, write: (...chunks) => chunks.forEach((chunk) => it.controller.enqueue(chunk)), close: () => it.controller.close() });
}

/** Returns the text of a stream that fails, and its error. */
async function failing(stream) {
  let read = "";
  try {
    for await (const chunk of stream) read += chunk;
  } catch (error) {
    return { read, error };
  }
  return assert.fail(`it closed after ${read}`);
}

export function ai(node) {
  function context(t, options) {
    const fanfare = node.client(t), pending = [];
    return { ...createResumableStreamContext({ fanfare, waitUntil: (promise) => pending.push(promise), ...options }), fanfare, finished: () => Promise.all(pending) };
  }

  test("a stream is resumed from its start in another process, although its creator has cancelled it", async (t) => {
    const [a, b] = [context(t), context(t)], id = node.topic("chat *ü"), model = source();
    assert.deepEqual([await b.hasExistingStream(id), await b.resumeExistingStream(id)], [null, undefined]);
    await (await a.createNewResumableStream(id, model.make)).cancel();
    model.write("To be, ");
    assert.equal(await b.hasExistingStream(id), true);
    const readers = [await b.resumeExistingStream(id), await b.resumeExistingStream(id, 9), await b.resumableStream(id, never, 3)].map(text);
    model.write("or ", "not");
    model.close();
    assert.deepEqual(await Promise.all(readers), ["To be, or not", " not", "be, or not"]);

    await a.finished();
    assert.deepEqual([await b.hasExistingStream(id), await b.resumeExistingStream(id), await b.resumableStream(id, never)], ["DONE", null, null]);
    assert.equal(await text(await context(t, { replay: true }).resumeExistingStream(id)), "To be, or not");
  });

  test("of several callers with one id, one creates the stream", async (t) => {
    const id = node.topic("id"), model = source(), make = t.mock.fn(model.make);
    const streams = await Promise.all([1, 2, 3].map(() => context(t).resumableStream(id, make)));
    model.write("once");
    model.close();
    assert.deepEqual([await Promise.all(streams.map(text)), make.mock.callCount()], [["once", "once", "once"], 1]);
  });

  test("the first chunk goes alone, later ones are joined, and no character is split", async (t) => {
    const a = context(t, { prefix: "run.joined" }), model = source(), large = `x${"😀".repeat(50_000)}${"\u0001".repeat(70_000)}`;
    model.write("first", "a", "b", "\ud83d", "\ude00", large, "\ud83d");
    model.close();
    assert.equal(await text(await a.createNewResumableStream("a.b", model.make)), `firstab😀${large}\ud83d`);
    const messages = (await all(a.fanfare.items("run.joined.a%2Eb", { from: "first" }))).map(({ data }) => data);
    assert.equal(messages[0], "first");
    assert.equal(messages.join(""), `firstab😀${large}\ufffd`);
  });

  test("Stop from another process aborts the signal, cancels the source, and closes the streams", async (t) => {
    const [a, b] = [context(t), context(t)], id = node.topic("id"), model = source(), signal = a.signal(id);
    const own = text(await a.createNewResumableStream(id, model.make)), resumed = (await b.resumeExistingStream(id)).getReader();
    model.write("a");
    assert.equal((await resumed.read()).value, "a");
    assert.equal(await b.stop(id), "stopped");
    model.write("b");
    await aborted(signal);
    assert.deepEqual([signal.reason.name, (await resumed.read()).done, await own], ["AbortError", true, "ab"]);
    await a.finished();
    assert.ok(model.cancelled);
  });

  test("a Stop that precedes the stream aborts its signal", async (t) => {
    const [a, b] = [context(t), context(t)], [created, waiting] = [node.topic("id"), node.topic("id")];
    const signals = [a.signal(created), a.signal(waiting)];
    await Promise.all([b.stop(created), b.stop(waiting)]);
    assert.equal(await a.createNewResumableStream(created, never), null);
    assert.ok(signals[0].aborted);
    await eventually(() => signals[1].aborted, true);
  });

  test("a source that fails makes all readers fail after its text", async (t) => {
    const [a, b] = [context(t), context(t)], id = node.topic("id"), model = source(), error = new Error("the model is tired");
    const own = await a.createNewResumableStream(id, model.make), resumed = await b.resumeExistingStream(id);
    model.write("a", "b");
    await eventually(() => model.controller.desiredSize, 1);
    model.controller.error(error);
    await a.finished();
    assert.deepEqual(await failing(own), { read: "ab", error });
    const theirs = await failing(resumed);
    assert.deepEqual([theirs.read, theirs.error.code, theirs.error.end], ["ab", "topic_ended", "failed"]);
  });

  test("a stream that cannot be made, or has bytes, ends as failed", async (t) => {
    const a = context(t, { prefix: "run.bad" }), model = source();
    await assert.rejects(a.createNewResumableStream("made", never), /was made/);
    model.write(new Uint8Array(1));
    assert.equal((await failing(await a.createNewResumableStream("bytes", model.make))).error.code, "invalid_payload");
    for (const id of ["made", "bytes"]) assert.deepEqual((await all(a.fanfare.items(`run.bad.${id}`, { from: "first" }))).map(brief), ["<failed>"]);
    await assert.rejects(context(t, { prefix: "plain" }).createNewResumableStream("id", never), { code: "unsupported" });
  });

  test("a reader fails if the writer is gone, or text is missing", async (t) => {
    const b = context(t, { prefix: "brief", replay: true });
    await b.fanfare.publish("brief.gone", "a");
    const gone = await failing(await b.resumeExistingStream("gone"));
    assert.deepEqual([gone.read, gone.error.end], ["a", "abandoned"]);
    await b.fanfare.trim("brief.trimmed", (await b.fanfare.publish("brief.trimmed", "a", { end: "done" })).position);
    assert.equal((await failing(await b.resumeExistingStream("trimmed"))).error.code, "gap");
  });

  test("a process reads more streams at once than a connection may have topics", async (t) => {
    const [a, b] = [context(t), context(t)], ids = Array.from({ length: 120 }, () => node.topic("id")), models = ids.map(source);
    await Promise.all(ids.map((id, index) => a.createNewResumableStream(id, models[index].make)));
    const readers = await Promise.all(ids.map(async (id) => (await b.resumeExistingStream(id)).getReader()));
    models.forEach((model, index) => model.write(ids[index]));
    assert.deepEqual(await Promise.all(readers.map(async (reader) => (await reader.read()).value)), ids);
    for (const model of models) model.close();
    assert.ok((await Promise.all(readers.map((reader) => reader.read()))).every(({ done }) => done));
  });
}
