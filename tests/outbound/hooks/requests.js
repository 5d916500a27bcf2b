// What an endpoint receives: bodies, headers, batches and gaps.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createHook, range, until, verifies } from "../support.js";
import { change, publish, reaches, receives, setRules } from "./support.js";

export function requests(cluster) {
  const { edge } = cluster;

  test("a request is signed, and has the message as the protocol writes it", async (t) => {
    const hook = await createHook(t, cluster, "shape", ["--topic=shape.*,shape.>"]);
    await edge.publish({ topic: "shape.1", event: "paid", tags: { lang: "de" }, data: { text: 'Grüße "🍕"\n' } });
    await edge.call("publish", { topic: "shape.1" }, { method: "POST", body: new Uint8Array([0, 255]) });
    await reaches(hook, { lag: 0 });

    const [{ items }] = await edge.call("poll", { topic: "shape.1", from: "earliest" });
    assert.deepEqual([items.length, hook.items()], [2, items]);
    const [first] = hook.requests;
    assert.deepEqual(first.body, { type: "items", timestamp: items[0].time, hook: "shape", items: [items[0]] });
    assert.deepEqual([first.method, first.path, first.headers["content-type"]], ["POST", "/hook", "application/json"]);
    assert.match(first.headers["webhook-id"], /^msg_[\w-]+$/);
    assert.equal(Buffer.from(hook.secret.replace(/^whsec_/, ""), "base64").length, 32);
    assert.ok(!verifies(hook.secret, { ...first, text: first.text.replace("paid", "void") }));
  });

  test("webhook-id differs by hook, topic and position", async (t) => {
    const hooks = await Promise.all(["id-a", "id-b"].map((name) => createHook(t, cluster, name, ["--topic=id.*"])));
    for (const topic of ["id.1", "id.2"]) {
      await publish(cluster, topic, 1, 2);
      for (const hook of hooks) await receives(hook, topic, 1, 2);
    }
    assert.equal(new Set(hooks.flatMap((hook) => hook.requests).map(({ headers }) => headers["webhook-id"])).size, 8);
  });

  test("earlier messages, other topics and ephemeral topics are not sent", async (t) => {
    await setRules(cluster, "only.typing", { class: "ephemeral" });
    for (const topic of ["only.old", "only.new"]) await publish(cluster, topic, 1);
    const hook = await createHook(t, cluster, "only", ["--topic=only.*"]);
    for (const topic of ["only.typing", "only.too.deep", "only.new"]) await publish(cluster, topic, 2);
    await reaches(hook, { lag: 0 });
    assert.deepEqual(hook.items().map(({ topic, data }) => [topic, data]), [["only.new", 2]]);
  });

  test("--ends sends only last messages, also that of an abandoned topic", async (t) => {
    await setRules(cluster, "runs.*", { end_after: "1h" });
    await setRules(cluster, "runs.silent", { end_after: "1s" });
    const hook = await createHook(t, cluster, "runs", ["--ends=runs.*"]);
    for (const topic of ["runs.open", "runs.silent", "runs.done"]) await publish(cluster, topic, 1);
    await edge.publish({ topic: "runs.done", data: 2, end: "done" });
    await until("both ends", () => hook.items().length >= 2);
    assert.deepEqual((await reaches(hook, { lag: 0 })).ends, ["runs.*"]);
    const ends = hook.items().map(({ topic, end, data }) => [topic, end, data]).sort();
    assert.deepEqual(ends, [["runs.done", "done", 2], ["runs.silent", "abandoned", ""]]);
  });

  test("a request has the first valid trace context of its messages", async (t) => {
    const hook = await createHook(t, cluster, "traced", ["--topic=traced.*", "--batch=10"]);
    const context = (digit) => `00-${digit.repeat(32)}-${digit.repeat(16)}-01`;
    const traced = (topic, digits) => [...digits].map((digit) => ({ topic, data: digit, tags: { traceparent: context(digit) } }));
    await change(cluster, "pause", "traced");
    await edge.publish(...traced("traced.1", "0ab"), ...traced("traced.2", "0"));
    await cluster.cli("hook", "resume", "traced");
    await reaches(hook, { lag: 0 });
    assert.deepEqual(["traced.1", "traced.2"].map((topic) => hook.attempts(topic)[0].headers.traceparent), [context("a"), undefined]);
  });

  test("a batch has one topic, at most --batch items, and at most 1 MiB", async (t) => {
    await setRules(cluster, "batch.large", { retain_bytes: "16MiB" });
    const hook = await createHook(t, cluster, "batch", ["--topic=batch.*", "--batch=1000"]);
    await change(cluster, "pause", "batch");
    await publish(cluster, "batch.small", 1, 45);
    // Base64 makes these a third larger in the request than in the log.
    const binary = { method: "POST", body: Buffer.alloc(60_000, 255) };
    await Promise.all(range(1, 20).map(() => edge.call("publish", { topic: "batch.large" }, binary)));
    await cluster.cli("hook", "set", "batch", "--batch=20");
    await cluster.cli("hook", "resume", "batch");
    await reaches(hook, { lag: 0 });

    await receives(hook, "batch.small", 1, 45);
    assert.deepEqual(new Set(hook.attempts("batch.small").map(({ body }) => body.items.length)), new Set([20, 5]));
    assert.equal(hook.items("batch.large").length, 20);
    for (const { body, text } of hook.requests) {
      assert.equal(new Set(body.items.map(({ topic }) => topic)).size, 1);
      assert.equal(body.timestamp, body.items[0].time);
      assert.ok(text.length <= 1 << 20, `${text.length} bytes`);
    }
  });

  test("each node has at most --parallel requests in flight", async (t) => {
    let release;
    const released = new Promise((resolve) => { release = resolve; });
    const hook = await createHook(t, cluster, "parallel", ["--topic=parallel.*", "--parallel=2"], () => released);
    const inFlight = () => hook.requests.filter(({ closed }) => !closed).length;
    await edge.publish(...range(1, 30).map((data) => ({ topic: `parallel.${data}`, data })));
    await until("requests", () => inFlight() >= 2);
    await reaches(hook, { lag: 30 });
    assert.ok(inFlight() <= 3 * 2, `${inFlight()} requests`);

    await cluster.cli("hook", "set", "parallel", "--parallel=256");
    await until("a request for each topic", () => range(1, 30).every((n) => hook.attempts(`parallel.${n}`).some(({ closed }) => !closed)));
    release(204);
    await until("all messages", () => hook.items().length === 30);
  });

  test("a batch shrinks until the endpoint no longer responds with 413", async (t) => {
    const hook = await createHook(t, cluster, "narrow", ["--topic=narrow", "--batch=40"], ({ body }) => (body.items.length > 10 ? 413 : 204));
    await change(cluster, "pause", "narrow");
    await publish(cluster, "narrow", 1, 40);
    await cluster.cli("hook", "resume", "narrow");
    await receives(hook, "narrow", 1, 40);
  });

  test("a message that is trimmed between attempts becomes a gap", async (t) => {
    await setRules(cluster, "trimmed", { retain_count: 2 });
    const hook = await createHook(t, cluster, "trimmed", ["--topic=trimmed"], ({ body }) => (body.items[0].data === 1 ? 500 : 204));
    await publish(cluster, "trimmed", 1);
    await reaches(hook, { state: "failing" });
    await change(cluster, "pause", "trimmed");
    await publish(cluster, "trimmed", 2, 10);
    await cluster.cli("hook", "resume", "trimmed");
    await reaches(hook, { state: "ok", lag: 0, missed: 8 });

    const [gap, ...rest] = hook.items();
    assert.deepEqual([gap.type, gap.topic, gap.reason, gap.by, gap.missed], ["gap", "trimmed", "trimmed", "count", 8]);
    assert.deepEqual(rest.map(({ data }) => data), [9, 10]);
    const { body, headers } = hook.requests.find(({ body }) => body.items[0].type === "gap");
    assert.equal(Math.floor(Date.parse(body.timestamp) / 1000), Number(headers["webhook-timestamp"]));
  });

  test("deleting a message that the endpoint rejects lets its topic continue", async (t) => {
    const hook = await createHook(t, cluster, "poison", ["--topic=poison"], ({ body }) => (body.items[0].data === 1 ? 400 : 204));
    const [position] = await publish(cluster, "poison", 1, 2);
    const { blocked } = await reaches(hook, { state: "failing" });
    assert.deepEqual(blocked.map((one) => [one.topic, one.position, one.error]), [["poison", position, "400 Bad Request"]]);
    await until("the position in the list", async () => (await cluster.cli("hook", "list")).includes(`poison ${position}`));
    await edge.call("messages", { topic: "poison", position }, { method: "DELETE" });
    await reaches(hook, { lag: 0 });
    assert.deepEqual(hook.items().map(({ reason, data }) => reason ?? data), ["deleted", 2]);
  });

  test("a backlog does not keep its topic from being forgotten, and becomes a gap", async (t) => {
    await setRules(cluster, "forgotten", { retain_age: "1s", dedup_age: "1s", forget_after: "1s" });
    const hook = await createHook(t, cluster, "forgotten", ["--topic=forgotten"], ({ body }) => (body.items[0].topic ? 500 : 204));
    await publish(cluster, "forgotten", 1, 2);
    await until("the gap", () => hook.items().length);
    assert.deepEqual(hook.items(), [{ type: "gap", reason: "epoch_changed", missed: 2 }]);
  });

  test("the backlog of a deleted topic becomes a gap without a topic", async (t) => {
    const hook = await createHook(t, cluster, "ended", ["--topic=ended"], ({ body }) => (body.items[0].data === 1 ? 500 : 204));
    await publish(cluster, "ended", 1, 3);
    await edge.call("topics", { topic: "ended" }, { method: "DELETE" });
    await reaches(hook, { state: "ok", lag: 0, missed: 3 });
    assert.deepEqual(hook.items(), [{ type: "gap", reason: "epoch_changed", missed: 3 }]);
    await publish(cluster, "ended", 4);
    await receives(hook, "ended", 4);
  });
}
