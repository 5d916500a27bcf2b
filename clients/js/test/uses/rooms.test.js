// Permissions that change while a page is open: 100 clients in React, over all transports, on three nodes with tokens.
// The tests are one story, in order. Run them alone: all clients share the page's thread, and if that gets too little
// CPU time, their connections and pings time out, and the retries keep it busy.
/* global clients, openRoom */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../../../tests/launcher/process.js";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { SECRET, startClosed } from "./closed.js";
import { launch, open, serve } from "./site.js";

const USERS = Array.from({ length: 100 }, (_, index) => `u${index}`);
/** The application's permissions, which are the same for all users, and how long its tokens last. */
const app = { rooms: new Set(["lobby"]), seconds: 900, expires: 0 };
/** How many messages each room has. They are numbered from 1. */
const published = { lobby: 0, project: 0, team: 0 };

function token(query) {
  app.expires = Date.now() + app.seconds * 1000;
  return grant(SECRET, query.get("user"), { subscribe: query.get("topics").split(",").filter((topic) => app.rooms.has(topic)) }, app.seconds);
}

let site, cluster, browser, admin, backend, everybody;
const visit = (query) => open(browser, `${site.url}/rooms.jsx?ports=${cluster.edges.map((edge) => new URL(edge).port)}&${query}`);
before(async () => {
  site = await serve([], { token });
  cluster = await startClosed(3, { FANFARE_EDGE__ALLOWED_ORIGINS: site.url, FANFARE_EDGE__PER_IP__REQUESTS: "0" });
  browser = await launch();
  admin = await grant(SECRET, "backend", { publish: [">"], admin: true }, 1800);
  backend = connect(cluster.edges, { token: admin });
  everybody = await visit(`users=${USERS.length}`);
});
after(async () => {
  await browser?.close();
  await backend?.close();
  site?.close();
  await cluster?.stop();
});

const publish = (...rooms) => Promise.all(rooms.map((room) => backend.publish(room, (published[room] += 1))));

/** Revokes everybody's tokens, with a message to the other rooms after every 25 users. */
async function revokeAll() {
  const headers = { Authorization: `Bearer ${admin}`, "Content-Type": "application/json" };
  for (let first = 0; first < USERS.length; first += 25) {
    await Promise.all(USERS.slice(first, first + 25).map((subject) => until(`the revocation of ${subject}`, async () => {
      const body = JSON.stringify({ subject, topics: ["project"] });
      const response = await fetch(`${cluster.edges[0]}/v1/revoke`, { method: "POST", headers, body, signal: AbortSignal.timeout(60_000) });
      const text = await response.text();
      // During an election a node responds with 503 or 504, and the request has to be repeated.
      if ([503, 504].includes(response.status)) return false;
      assert.equal(response.status, 200, text);
      return true;
    })));
    await publish("lobby", "team");
  }
}

/** Waits until every user of a page has a room in this state, with exactly the messages 1 to `count`. */
async function shows({ page }, room, state, count = published[room]) {
  const expected = `${state}: ${Array.from({ length: count }, (_, index) => index + 1).join(" ")}`;
  // A locator would search the whole page each time, on the thread that the clients need.
  const look = () => page.evaluate((room) => {
    const cells = document.querySelectorAll(`[data-topic=${room}]`);
    return [...new Set(Array.from(cells, (cell) => `${cell.dataset.state}: ${cell.textContent}`))];
  }, room);
  await until(room, async () => String(await look()) === expected).catch(async (cause) => {
    const states = await page.evaluate(() => [...new Set(clients.map(({ status }) => `${status.state} ${status.why?.code ?? ""}`))]);
    throw new Error(`expected "${expected}", found ${JSON.stringify(await look())}; the clients are ${states}`, { cause });
  });
}

/** Refusals and failed requests are logged. Nothing else may be, least of all an uncaught exception. */
const unexpected = ({ said }) => said.filter((line) => !/^(error|warning): .*(forbidden|Failed to load resource|WebSocket connection)/.test(line));

test("a room that the token does not allow is refused, and the other one works", async () => {
  await publish("lobby", "project", "team");
  await shows(everybody, "lobby", "live");
  await shows(everybody, "project", "refused", 0);
});

test("users gain a room and see it without a reload", async () => {
  app.rooms.add("team");
  await everybody.page.evaluate(() => openRoom("team"));
  await shows(everybody, "team", "live");
});

test("a room that was refused appears with the next token", async () => {
  app.rooms.add("project");
  await everybody.page.evaluate(() => Promise.all(clients.map((client) => client.refreshToken())));
  await shows(everybody, "project", "live");
});

test("users who are removed from a room get nothing from it after 5 s, and keep the others without a gap", async () => {
  const lastAllowed = published.project;
  app.rooms.delete("project");
  await revokeAll();
  // A revocation is promised to take effect within this time.
  await sleep(5000);
  await publish("lobby", "project", "team");
  for (const room of ["lobby", "team"]) await shows(everybody, room, "live");
  await shows(everybody, "project", "refused", lastAllowed);
  if (process.env.SCREENSHOT) await everybody.page.screenshot({ path: process.env.SCREENSHOT });
});

test("no client closes through repeated revocations, and a room that is granted again continues where it was", async () => {
  await revokeAll();
  app.rooms.add("project");
  await revokeAll();
  for (const room of ["lobby", "project", "team"]) await shows(everybody, room, "live");
  assert.deepEqual(await everybody.page.evaluate(() => clients.filter(({ status }) => status.state === "closed").length), 0);
  assert.deepEqual(unexpected(everybody), []);
});

test("a page whose tokens expired while it was offline catches up, without uncaught errors", async (t) => {
  await everybody.context.close();
  app.seconds = 4;
  const visitor = await visit("users=3");
  const { page, context } = visitor;
  await shows(visitor, "lobby", "live");
  await context.setOffline(true);
  await until("the tokens to expire", () => Date.now() > app.expires);
  await until("their renewal to fail", () => page.evaluate(() => clients.every(({ status }) => status.why?.code === "token_failed")));
  await publish("lobby");
  app.seconds = 900;
  const online = Date.now();
  await context.setOffline(false);
  await shows(visitor, "lobby", "live");
  t.diagnostic(`all transports caught up ${Date.now() - online} ms after the network returned`);
  assert.deepEqual(unexpected(visitor), []);
});
