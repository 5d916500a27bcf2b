// Short polls against the fake node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { poll } from "../src/poll.js";
import { fakeServer } from "../src/testing.js";

/** Polls as fast as it may, and lets a test wait until so many things were seen. */
function board(server, options) {
  const seen = [];
  let [wanted, enough] = [Infinity, () => {}];
  const urls = [];
  const see = (what) => seen.push(what) >= wanted && enough();
  const fetch = (url, init) => (urls.push(url), server.options.fetch(url, init));
  const stop = poll("http://fake/", "news", ({ data, backlog }) => see([data, backlog]), {
    every: 5, fetch, gap: ({ missed }) => see(`${missed} missed`), refused: ({ code }) => see(code), ...options,
  });
  const until = (count) => new Promise((done) => ([wanted, enough] = [count, done], seen.length >= count && done()));
  return { seen, urls, until, stop };
}

test("it begins with the last messages and continues after them", async () => {
  const server = fakeServer();
  for (const n of [1, 2, 3]) server.publish("news", n);
  const { seen, until, stop, urls } = board(server, { last: 2 });
  await until(2);
  server.publish("news", new Uint8Array([4]));
  await until(3);
  assert.deepEqual(seen, [[2, true], [3, true], [new Uint8Array([4]), false]]);
  stop();
  const asked = urls.length;
  server.publish("news", 5);
  await new Promise((done) => setTimeout(done, 30));
  assert.deepEqual([seen.length, urls.length], [3, asked], "nothing after it was stopped");
  assert.match(urls[0], /^http:\/\/fake\/v1\/poll\?topic=news&from=last%3A2$/);
});

test("all who have read as far ask for the same URL", async () => {
  const server = fakeServer();
  server.publish("news", 1);
  const boards = [board(server), board(server)];
  await Promise.all(boards.map(({ until }) => until(1)));
  server.publish("news", 2);
  await Promise.all(boards.map(({ until }) => until(2)));
  for (const { stop } of boards) stop();
  assert.deepEqual(new Set(boards[0].urls).size, new Set(boards.flatMap(({ urls }) => urls)).size);
});

test("it outlives failures, says what it missed, and ends when refused", async () => {
  const server = fakeServer({ keep: 2 });
  server.publish("news", 1);
  const { seen, until } = board(server);
  await until(1);
  server.stop();
  for (const n of [2, 3, 4, 5]) server.publish("news", n);
  server.start();
  await until(4);
  server.refuse("forbidden", { of: "subscribe" });
  await until(5);
  assert.deepEqual(seen, [[1, true], "2 missed", [4, false], [5, false], "forbidden"]);
});

test("a handler that throws does not end it", async () => {
  const server = fakeServer();
  const [seen, told] = [[], []];
  const old = console.error;
  console.error = (error) => told.push(error.message);
  try {
    for (const n of [1, 2]) server.publish("news", n);
    await new Promise((done) => {
      const stop = poll("http://fake", "news", ({ data }) => {
        seen.push(data);
        if (data === 1) throw new Error("oh");
        stop();
        done();
      }, { fetch: server.options.fetch });
    });
  } finally {
    console.error = old;
  }
  assert.deepEqual([seen, told], [[1, 2], ["oh"]]);
});

test("member data that JSON would turn into an empty object is refused", () => {
  const join = { member: "anna", data: { rooms: new Set([7]) } };
  assert.throws(() => board(fakeServer(), { join }), /Set/);
});
