// Publishing over HTTP through a proxy that limits the size of request bodies.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../src/index.js";
import { tabs } from "../src/tabs.js";
import { fakeServer } from "../src/testing.js";

/** This fits in a message, but JSON doubles its size. */
const LARGE = "\n".repeat(60_000);
let browsers = 0;

for (const via of ["no subscription", "sse", "poll", "sse with tabs", "poll with tabs"]) {
  async function open(t) {
    const server = fakeServer();
    const fetch = async (url, init) => (init?.body?.size > 100_000 ? new Response("<h1>413</h1>", { status: 413 }) : server.options.fetch(url, init));
    const client = connect("http://fake", { fetch, transports: [via.startsWith("poll") ? "poll" : "sse"], ...(via.endsWith("tabs") && { share: tabs(++browsers) }) });
    t.after(() => client.close());
    if (via !== "no subscription") await client.subscribe("news", () => {}).ready;
    return { client, stored: () => server.messages("files").map(({ data }) => data) };
  }
  const outcome = ({ position, code, outcome }) => position ?? `${code}, ${outcome}`;

  test(`${via}: only the messages that are too large for the proxy fail`, async (t) => {
    const { client, stored } = await open(t);
    const single = await Promise.all(["a", LARGE, "b", LARGE, "c"].map((data) => client.publish("files", data).then(outcome, outcome)));
    assert.deepEqual(single, ["7-1", "http_413, not_placed", "7-2", "http_413, not_placed", "7-3"]);
    const { results } = await client.publishMany(["d", LARGE, "e"].map((data) => ({ topic: "files", data }))).catch((error) => error);
    assert.deepEqual(results.map(outcome), ["7-4", "http_413, not_placed", "7-5"]);
    assert.deepEqual(stored(), ["a", "b", "c", "d", "e"]);
  });

  test(`${via}: a stream sends nothing after a message that is too large for the proxy`, async (t) => {
    const { client, stored } = await open(t), stream = client.stream("files");
    await Promise.all(["a", LARGE, "b"].map((data) => stream.write(data)));
    await assert.rejects(stream.end("done"), { code: "http_413" });
    await client.close();
    assert.deepEqual(stored(), ["a"]);
  });
}
