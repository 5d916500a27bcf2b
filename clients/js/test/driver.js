// The driver of clients/conformance: uses the client as an application would, by commands on standard input, and
// prints what the application sees.

import { createInterface } from "node:readline";
import WebSocket from "ws";
import { connect } from "../src/index.js";

const print = (line) => process.stdout.write(`${JSON.stringify(line)}\n`);
const bytes = (data) => (data instanceof Uint8Array ? { data_base64: Buffer.from(data).toString("base64") } : { data });
const content = ({ data, data_base64 }) => (data_base64 === undefined ? data : Uint8Array.from(Buffer.from(data_base64, "base64")));
const acked = (as) => ({ position, reached, duplicate }) => print({ saw: "acked", as, position, reached, duplicate });
const failed = (as) => ({ code, outcome, message }) => print({ saw: "failed", as, code, outcome, detail: message });
const pause = (time) => new Promise((done) => setTimeout(done, time));

let client;
const subscriptions = new Map();
let release;
const released = new Promise((resolve) => { release = resolve; });
const tokenCalls = [];

/** A token function that prints each call, and returns what the command `token` says. */
const askForToken = (why, { topics }) => new Promise((resolve, reject) => {
  print({ saw: "token", call: tokenCalls.push({ resolve, reject }), why, topics });
});

// A page goes on after a rejection that nobody handles, so the driver does too, for the messages that it ignores on purpose.
const unawaited = new WeakSet();
process.on("unhandledRejection", (error, promise) => {
  if (!unawaited.has(promise)) throw error;
});

// A failure stops messages that are not awaited for only a minute, and on a busy machine a stream can take longer than that.
const AWAIT_INTERVAL = 30e3;

async function stream({ topic, messages, every, writer }) {
  const words = messages.map(content), last = words.pop();
  const out = writer && client.stream(topic);
  let awaitedAt = Date.now();
  for (const word of words) {
    if (out) await out.write(word);
    else if (Date.now() - awaitedAt < AWAIT_INTERVAL) unawaited.add(client.publish(topic, word));
    else {
      await client.publish(topic, word);
      awaitedAt = Date.now();
    }
    await pause(every);
  }
  return out ? out.end(last) : client.publish(topic, last);
}

const commands = {
  connect({ urls, tokens, ask, ...options }) {
    let asked = 0;
    const token = () => {
      const next = tokens[Math.min(asked++, tokens.length - 1)];
      if (next === "throw") throw new Error("there is no token now");
      return next;
    };
    client = connect(urls, { WebSocket, ...options, ...(tokens && { token }), ...(ask && { token: askForToken }) });
    client.watch(({ state, via, why }) => print({ saw: "status", state, via, ...(state === "closed" && { code: why?.code }) }));
    if (ask) print({ saw: "started" });
  },

  token({ call, token, throw: throws }) {
    if (throws) tokenCalls[call - 1].reject(new Error("there is no token now"));
    else tokenCalls[call - 1].resolve(token);
  },

  refresh({ as }) {
    client.refreshToken().then(() => print({ saw: "refreshed", as }), failed(as));
  },

  subscribe({ as, topic, from, slow, throws, fails, hangs }) {
    const on = async ({ type, time, data, content_type, ...message }) => {
      const shown = content_type === "application/json" ? {} : { content_type };
      print({ saw: "message", as, ...message, ...shown, ...bytes(data) });
      if (slow) await pause(slow);
      if (hangs) await released;
      if (fails || (throws !== undefined && JSON.stringify(data) === JSON.stringify(throws))) throw new Error("the handler fails");
    };
    const gap = ({ type, ...rest }) => print({ saw: "gap", as, ...rest });
    const subscription = client.subscribe(topic, on, { from, gap });
    subscriptions.set(as, subscription);
    let ended = false;
    subscription.done.then(() => { ended = true; print({ saw: "done", as }); }, ({ code, outcome }) => print({ saw: "done", as, code, outcome }));
    subscription.ready.then(() => ended || print({ saw: "ready", as, head: subscription.head }), () => {});
  },

  release: () => release(),

  publish({ as, topic, data, data_base64, do: _, ...draft }) {
    client.publish(topic, content({ data, data_base64 }), draft).then(acked(as), failed(as));
  },

  async bulk({ as, messages }) {
    const outgoing = messages.map((message) => ({ topic: message.topic, data: content(message) }));
    const results = await client.publishMany(outgoing).catch((error) => error.results ?? messages.map(() => error));
    print({ saw: "results", as, results: results.map(({ position, code, outcome }) => ({ position, code, outcome })) });
  },

  stream(command) {
    stream(command).then(acked(command.as), failed(command.as));
  },

  page({ as, topic, do: _, ...options }) {
    client.page(topic, options).then(({ items, head, more }) => print({ saw: "page", as, positions: items.map((item) => item.position ?? item.to), head, more }), failed(as));
  },

  retry: () => client.retry(),

  close({ as }) {
    if (as) subscriptions.get(as).close();
    else client.close().then(() => { print({ saw: "closed" }); process.exitCode = 0; input.close(); });
  },
};

const input = createInterface({ input: process.stdin });
input.on("line", (line) => {
  const command = JSON.parse(line);
  commands[command.do](command);
});
input.on("close", () => process.stdout.write("", () => process.exit()));
