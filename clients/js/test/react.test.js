// The hooks on a server: what is rendered there, and that nothing connects. In a page they are tested in uses/.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createElement } from "react";
import { renderToString } from "react-dom/server";
import { connect } from "../src/index.js";
import { FanfareProvider, useFold, usePresence, useStatus, useTopic } from "../src/react.js";
import { fakeServer } from "../src/testing.js";

test("a server renders the page that a loader fetched, and connects for nothing else", async (t) => {
  const server = fakeServer();
  for (const n of [1, 2, 3]) server.publish("news", n);
  const client = connect("http://fake", server.options);
  const initial = await client.page("news", { last: 2 });
  const asked = t.mock.method(client, "subscribe");
  const News = () => {
    const { rows, more, state, unread } = useTopic("news", { initial });
    const empty = useTopic(null);
    const text = useFold("news", (all, { data }) => all + data, "none");
    return `${rows.map(({ data }) => data)} ${more} ${state} ${unread()} ${empty.rows.length} ${text} ${useStatus().state}`;
  };
  const render = () => renderToString(createElement(FanfareProvider, { client }, createElement(News)));
  assert.equal(render(), "2,3 true loading 2 0 none idle");
  assert.equal(render(), render());
  assert.equal(asked.mock.callCount(), 0);
  assert.equal(client.status.state, "idle");
  await client.close();
});

test("a server renders with a client that has no address, or a relative one", () => {
  for (const client of [connect(), connect("/push")]) {
    const Chat = () => `${useTopic("chat").state} ${usePresence("chat", { join: true }).state}`;
    assert.equal(renderToString(createElement(FanfareProvider, { client }, createElement(Chat))), "loading loading");
  }
});

test("a component outside of the provider is told what to do", () => {
  assert.throws(() => renderToString(createElement(() => useTopic("news").state)), /put <FanfareProvider/);
});
