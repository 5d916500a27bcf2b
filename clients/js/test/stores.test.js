// What all stores share: the topics of one connection, and the end of their client.

import assert from "node:assert/strict";
import { test } from "node:test";
import { feed } from "../src/feed.js";
import { connect } from "../src/index.js";
import { state } from "../src/state.js";
import { presenceStore } from "../src/stores.js";
import { fakeServer } from "../src/testing.js";
import { pass, stopTime } from "./scripted.js";

stopTime();

function setUp(t, transports) {
  const client = connect("http://fake", { ...fakeServer().options, transports });
  t.after(() => client.close());
  const page = (make, name, length) => Array.from({ length }, (_, row) => {
    const store = make(client, `${name}.${row}`);
    return Object.assign(store, { leave: store.subscribe(() => {}) });
  });
  const errors = [];
  t.mock.method(console, "error", ({ code }) => code && errors.push(code));
  return { client, page, errors };
}

const states = (stores) => [...new Set(stores.map((store) => store.get()).map((view) => (view.why ?? view.error)?.code ?? view.state))];

for (const [make, via] of [[state, "ws"], [feed, "sse"], [feed, "poll"], [presenceStore, "ws"]]) {
  test(`the stores of a page that was left make room for the next (${make.name}, ${via})`, async (t) => {
    const { client, page, errors } = setUp(t, [via]), first = page(make, "first", 60);
    await pass(3000);
    for (const { leave } of first) leave();
    const second = page(make, "second", 60), plain = client.subscribe("news", () => {});
    await pass(3000);
    assert.deepEqual([states(second), Boolean(plain.start), errors.length], [["live"], true, 0]);
  });
}

test("the joins of a page that was left make room, too", async (t) => {
  const { client, errors } = setUp(t), enter = (topic) => presenceStore(client, topic).join("anna", { member: "anna" });
  const leaves = Array.from({ length: 100 }, (_, row) => enter(`first.${row}`));
  await pass(60_000);
  leaves[0]();
  enter("second");
  await pass(5000);
  assert.equal(errors.length, 0);
});

for (const via of ["ws", "sse"]) {
  test(`a store beyond the limit is refused until a topic is given up (${via})`, async (t) => {
    const { page } = setUp(t, [via]), [{ leave }] = page(feed, "first", 100), extra = page(feed, "extra", 1);
    await pass(3000);
    assert.deepEqual(states(extra), ["limit_exceeded"]);
    leave();
    await pass(3000);
    assert.deepEqual(states(extra), ["live"]);
  });
}

for (const make of [state, feed, presenceStore]) {
  test(`a closed client is reported, and logged if nothing was loaded (${make.name})`, async (t) => {
    const { client, page, errors } = setUp(t), loaded = page(make, "loaded", 1);
    await pass(3000);
    const loading = page(make, "loading", 1);
    client.close();
    await pass(1000);
    assert.deepEqual([states([...loaded, ...loading]), errors.length], [["closed"], 1]);
  });
}
