// The code of docs/auction.md on a real node, with lost responses, backends that start over, a full tenant and an end.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { admin } from "../../src/admin.js";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { eventually } from "../users.js";
import { SECRET } from "./closed.js";
import { blocksOf, startNode } from "./node.js";

const [rules, recipe] = blocksOf("docs/auction.md").map(({ code }) => code);
const linked = recipe.replace("fanfare-client/state", import.meta.resolve("fanfare-client/state"));
const { auction } = await import(`data:text/javascript,${encodeURIComponent(linked)}`);

let node;
before(async () => (node = await startNode(rules)));
after(() => node?.stop());

/** Returns a client that loses the responses to its second and sixth publish. More would only lengthen its backoff. */
function backend(t, rights = {}) {
  let publishes = 0;
  async function lossy(url, init) {
    const response = await fetch(url, init);
    if (!String(url).includes("/v1/publish") || ![2, 6].includes(++publishes)) return response;
    await response.text();
    throw new TypeError("the connection was cut");
  }
  const token = () => grant(SECRET, "backend", { publish: ["t.>"], subscribe: ["t.>"], ...rights });
  const client = connect(node.url, { token, transports: ["poll"], fetch: lossy });
  t.after(() => client.close());
  return client;
}

test("the recipe has at most 40 lines", () => {
  assert.ok((rules + recipe).trimEnd().split("\n").length <= 40);
});

test("exactly the stored bids are reported as accepted, although each is sent to two backends and the end races with them", async (t) => {
  const topic = "t.acme.lot.1", client = backend(t), lot = auction(client, topic), bids = [];
  await lot.open(100);
  let closing;
  await Promise.all(["anna", "ben", "Zoë 李", "dan"].map(async (user, index) => {
    const [first, second] = [auction(backend(t), topic), auction(backend(t), topic)];
    for (let id = 0; id < 8; id++) {
      const amount = 100 + 10 * id + ((index + id) % 3), lost = first.bid(id, user, amount);
      if (id % 2) await lost;
      bids.push({ id, user, amount, results: await Promise.all([lost, second.bid(id, user, amount)]) });
      if (id === 5) closing ??= lot.close();
      if (id === 6) await closing;
    }
  }));
  const stored = (await client.page(topic, { limit: 100 })).items.map(({ data }) => data).filter(({ user }) => user);
  assert.deepEqual([await closing, await lot.close()], [stored.at(-1), stored.at(-1)]);
  for (const { id, user, amount, results } of bids) {
    const copies = stored.filter((one) => one.user === user && one.amount === amount).length;
    for (const result of [...results, await lot.bid(id, user, amount)]) assert.equal(Number(result === "accepted"), copies, `${user} ${amount}: ${result}`);
  }
  assert.deepEqual(new Set(bids.flatMap(({ results }) => results)), new Set(["accepted", "too low", "closed"]));
});

test("a full tenant recognizes its stored bids, and closes the lot", async (t) => {
  t.mock.method(console, "warn", () => {});
  const client = backend(t), lot = auction(client, "t.full.lot.1");
  await lot.open(100);
  assert.equal(await lot.bid(1, "anna", 110), "accepted");
  await client.publishMany([1, 2].map(() => ({ topic: "t.full.chat", data: "x".repeat(33_000) })));
  await admin(backend(t, { admin: true })).setQuota("t.full.>", { bytes: "64KiB" });
  await eventually(() => client.publish("t.full.lot.1", "").catch(({ code }) => code), "limit_exceeded");

  assert.equal(await lot.bid(1, "anna", 110), "accepted");
  assert.equal(await lot.bid(1, "ben", 105), "too low");
  assert.equal(await lot.bid(1, "maximilian", 130), "try again");
  assert.equal(await lot.bid(2, "ben", 120), "accepted");
  assert.deepEqual(await lot.close(), { user: "ben", amount: 120 });
  assert.equal(await lot.bid(1, "maximilian", 130), "closed");
  assert.equal(await lot.bid(3, "ben", 1), "closed");
  assert.equal(await lot.bid(2, "ben", 120), "accepted");
});
