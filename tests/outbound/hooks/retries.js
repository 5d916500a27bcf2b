// What follows from an endpoint's response.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { createHook, metric, metrics, remarks, terms, until } from "../support.js";
import { barrier, change, never, publish, reaches, receives } from "./support.js";

export function retries(cluster) {
  const total = async (name, label) => (await Promise.all(cluster.nodes.map((node) => metric(node, name, label)))).reduce((a, b) => a + b);

  test("the list, the metrics and, after a minute, cluster status show a failing hook", async (t) => {
    let log = "";
    for (const node of cluster.nodes) node.process.stderr.on("data", (data) => { log += data; });
    const hook = await createHook(t, cluster, "down", ["--topic=down"], () => 503);
    await publish(cluster, "down", 1, 3);
    assert.match((await reaches(hook, { state: "failing", lag: 3 })).last_error, /503/);
    const remark = async (pattern = /hook down/) => (await remarks(cluster)).find((text) => pattern.test(text));
    // The minute starts again if the cluster moves the leader. Until it ends, the remark may be about the backlog.
    assert.match(await until("a remark", async () => (await remark(/hook down.*failing for/)) ?? sleep(3000), 240_000), /failing for \d min, with a lag of 3 .*blocked at down \d+-1\..*503/);

    assert.ok((await hook.status()).oldest_ms >= 60_000);
    assert.match(await cluster.cli("hook", "list"), /^down +failing +3 .*^ +last error +503/ms);
    assert.equal(await total("fanfare_hook_lag", '{hook="down"}'), 3);
    assert.ok((await total("fanfare_hook_oldest_seconds", '{hook="down"}')) >= 60);
    assert.ok((await total("fanfare_hook_requests_total", '{hook="down",result="failed"}')) > 1);
    assert.match((await Promise.all(cluster.nodes.map(metrics))).join(), /^fanfare_hook_last_error\{hook="down",error=".*503.*"\} 1$/m);
    await until("a warning", () => /WARN.*hook down.*blocked at down \d+-1\..*503/.test(log));
    await cluster.cli("hook", "delete", "down");
    await until("the remark to end", async () => !(await remark()) || sleep(500));
    await until("the lag to end", async () => (await total("fanfare_hook_lag", '{hook="down"}')) === 0);
  });

  test("a request without a response is abandoned and repeated, with the same id and a new timestamp", async (t) => {
    const hook = await createHook(t, cluster, "hung", ["--topic=hung"], () => (hook.requests.length === 1 ? never() : 204));
    await publish(cluster, "hung", 1, 2);
    await receives(hook, "hung", 1, 2);
    const [first, second] = hook.requests;
    await until("the first request to be abandoned", () => first.closed);
    assert.deepEqual([second.text, second.headers["webhook-id"]], [first.text, first.headers["webhook-id"]]);
    assert.ok(second.headers["webhook-timestamp"] > first.headers["webhook-timestamp"]);
  });

  test("any 2xx is a success, other statuses are retried, and redirects are not followed", async (t) => {
    const statuses = [200, 202, 299, 301, 307, 400, 401, 404, 429, 500];
    const hook = await createHook(t, cluster, "status", ["--topic=status.*"], ({ body: { items: [{ topic, data }] } }) =>
      (data >= 300 && hook.attempts(topic).length > 1 ? 204 : { status: data, headers: { location: "/elsewhere" }, body: "x".repeat(100_000) }));
    await cluster.edge.publish(...statuses.map((data) => ({ topic: `status.${data}`, data })));
    await reaches(hook, { state: "ok", lag: 0, last_error: null });
    // A new leader may repeat a request. A repeat gets the same 2xx, so only that status can have ended the lag.
    for (const status of statuses) {
      assert.deepEqual([...new Set(hook.attempts(`status.${status}`).map((request) => request.status))], status < 300 ? [status] : [status, 204]);
    }
    assert.ok(hook.requests.every(({ path }) => path === "/hook"));
  });

  /** Creates a hook whose endpoint calls `respond` with the socket and the number of each request on it. */
  async function createRawHook(t, name, respond) {
    const hook = await createHook(t, cluster, name, [`--topic=${name}`], never);
    const server = createServer((socket) => {
      let [text, number] = ["", 0];
      t.after(() => socket.destroy());
      socket.on("error", () => {}).on("data", (data) => {
        text += data;
        if (!text.endsWith("]}")) return;
        text = "";
        respond(socket, (number += 1));
      });
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close());
    await change(cluster, "set", name, "--url", `http://127.0.0.1:${server.address().port}`);
    return hook;
  }

  test("a 2xx counts although its headers are odd", async (t) => {
    const headers = ["X-Folded: a\r\n b", "X-Spaced : a", "no colon", ...Array(120).fill("Set-Cookie: a=b"), "Content-Length: 0"];
    const hook = await createRawHook(t, "odd", (socket) => socket.write(`HTTP/1.1 200 OK\r\n${headers.join("\r\n")}\r\n\r\n`));
    await publish(cluster, "odd", 1, 2);
    await reaches(hook, { lag: 0 });
  });

  test("an endpoint that serves one request on each connection, and does not say so, does not fail every other one", async (t) => {
    let dropped = 0;
    const hook = await createRawHook(t, "closing", (socket, number) => {
      if (number === 1) return socket.write("HTTP/1.1 204 No Content\r\n\r\n");
      dropped += 1;
      return socket.destroy();
    });
    await publish(cluster, "closing", 1, 12);
    await reaches(hook, { lag: 0 });
    // Each node that leads the shard has to find out once.
    assert.ok(dropped <= 3, `${dropped} requests were dropped`);
  });

  test("a topic waits for Retry-After while another is retried", async (t) => {
    const hook = await createHook(t, cluster, "later", ["--topic=later.*"], ({ body }) =>
      ({ status: 429, headers: { "retry-after": body.items[0].data } }));
    const before = await terms(cluster);
    await publish(cluster, "later.hour", 3600);
    await until("the first attempt", () => hook.attempts("later.hour").length);
    await publish(cluster, "later.now", 0);
    await until("two retries", () => hook.attempts("later.now").length >= 3);
    // The wait is not stored, so each new leader makes one attempt.
    const repeats = hook.attempts("later.hour").length - 1;
    assert.ok(repeats === 0 || repeats <= (await terms(cluster)) - before, `${repeats} repeats`);
  });

  test("410 pauses the hook, and its message is sent again after resume", async (t) => {
    const hook = await createHook(t, cluster, "gone", ["--topic=gone"], () => (hook.requests.length === 1 ? 410 : 204));
    await publish(cluster, "gone", 1, 2);
    assert.match((await reaches(hook, { state: "paused", lag: 2 })).last_error, /410/);
    assert.equal(hook.requests.length, 1);
    // The leader proposes the pause until its own view has it.
    await barrier(cluster);
    await cluster.cli("hook", "resume", "gone");
    await receives(hook, "gone", 1, 2);
    await reaches(hook, { state: "ok", lag: 0, last_error: null });
  });
}
