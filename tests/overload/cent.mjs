// A bulk job: workers broadcast to 1,000 channels with cent.js and never retry, while clients of centrifuge-js are subscribed.
// Prints one line, and exits with 1 unless the clients have received every notification once.
//
// Run: node tests/overload/cent.mjs URL [--workers=8] [--broadcasts=50]     after `npm --prefix tests/clients ci`
// The credentials are those of `fanfare dev`, or FANFARE_CENTRIFUGO__SECRET and FANFARE_CENTRIFUGO__API_KEY.

import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

const require = createRequire(new URL("../clients/", import.meta.url));
const { CentClient, CentException } = require("cent.js");
const { Centrifuge } = require("centrifuge");
const jwt = require("jsonwebtoken");
const WebSocket = require("ws");

const CLIENTS = 20, CHANNELS_EACH = 50;
/** The milliseconds without progress after which the clients have received all that they will. */
const PATIENCE = 20_000;

const options = { workers: { type: "string", default: "8" }, broadcasts: { type: "string", default: "50" } };
const { values, positionals: [url] } = parseArgs({ options, allowPositionals: true });
const workers = Number(values.workers), broadcasts = Number(values.broadcasts);
if (!url || !(workers >= 1 && broadcasts >= 1)) throw new Error("usage: cent.mjs URL [--workers=8] [--broadcasts=50]");
const { FANFARE_CENTRIFUGO__SECRET: secret = "secret", FANFARE_CENTRIFUGO__API_KEY: apiKey = "test-api-key" } = process.env;

const range = (count) => [...Array(count).keys()];
const run = randomUUID().slice(0, 8);
const channels = range(CLIENTS * CHANNELS_EACH).map((number) => `job.${run}.${number}`);
const received = new Set(), errors = new Map();
let subscribed = 0, deliveries = 0, stored = 0, next = 0;

/** Waits until a count has reached its goal or has stopped growing, and says which. */
async function reaches(count, goal) {
  for (let last = count(), since = Date.now(); count() < goal; await sleep(50)) {
    if (count() > last) [last, since] = [count(), Date.now()];
    if (Date.now() - since > PATIENCE) return false;
  }
  return true;
}

function connect(user) {
  const token = jwt.sign({ sub: `user${user}` }, secret);
  const client = new Centrifuge(`${url.replace(/^http/, "ws")}/connection/websocket`, { token, websocket: WebSocket });
  for (const channel of channels.slice(user * CHANNELS_EACH, (user + 1) * CHANNELS_EACH)) {
    const subscription = client.newSubscription(channel);
    subscription.once("subscribed", () => subscribed++);
    subscription.on("publication", ({ data }) => {
      deliveries++;
      received.add(`${channel} ${data.number}`);
    });
    subscription.subscribe();
  }
  client.connect();
}

async function work() {
  const cent = new CentClient({ url: `${url}/api`, apiKey });
  const lose = (why, count) => errors.set(why, (errors.get(why) ?? 0) + count);
  while (next < broadcasts) {
    try {
      const { responses } = await cent.broadcast({ channels, data: { number: next++, text: "x".repeat(100) } });
      for (const { error } of responses) {
        if (error) lose(error.message, 1);
        else stored++;
      }
    } catch (error) {
      // The exception of cent.js does not keep the node's message.
      lose(error instanceof CentException ? "in refused broadcasts" : error.message, channels.length);
    }
  }
}

range(CLIENTS).forEach(connect);
if (!await reaches(() => subscribed, channels.length)) {
  console.log(`only ${subscribed} of ${channels.length} channels were subscribed at ${url}`);
  process.exit(1);
}
const began = Date.now(), total = broadcasts * channels.length;
await Promise.all(range(workers).map(work));
const seconds = (Date.now() - began) / 1000;
await reaches(() => received.size, stored);
const failures = [...errors].map(([why, count]) => `${count} ${why}`).join(", ") || "none";
console.log(`${workers} workers stored ${stored} of ${total} notifications in ${seconds.toFixed(1)} s, errors ${failures}; `
  + `the clients received ${received.size}, and ${deliveries - received.size} repeats`);
process.exit(stored === total && received.size === total && deliveries === total ? 0 : 1);
