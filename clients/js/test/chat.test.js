// A chat that several devices share, on simulated time. `CHAT_SEED=7` plays only that random sequence.

import assert from "node:assert/strict";
import { test } from "node:test";
import { withHeartbeats } from "../src/ai.js";
import { grant } from "../src/token.js";
import { playSequence } from "./chat/sequence.js";
import { ID, inWorld, LOG, textOf } from "./chat/world.js";

/** Tells a story with each version of the SDK. */
const story = (name, tell, routes) => test(name, async (t) => {
  for (const version of [6, 7]) {
    await inWorld({ version, routes }, (world) => {
      const both = [world.device(), world.device()];
      return tell({ ...world, both, laptop: both[0], phone: both[1] }, t);
    });
  }
});
const runsOf = (server) => server.messages(LOG).map(({ data }) => `run.anna%2E7.${data.run}`);

story("a device that was offline during a whole reply gets it, and sends what was asked meanwhile", async ({ laptop, phone, both, replies, pass, allShow }) => {
  await pass(100);
  phone.network.down();
  (await laptop.ask("One?")).finish("One.");
  await phone.ask("Two?");
  await pass(120e3);
  await allShow([phone], "submitted", "Two?");
  phone.online();
  await allShow(both, "streaming", "One?", "One.", "Two?", "");
  assert.deepEqual(replies[1].messages.map(textOf), ["One?", "One.", "Two?"]);
});

story("a Stop that overtakes its question keeps the model from starting", async ({ laptop, both, replies, allShow }) => {
  laptop.network.delay = 2000;
  await laptop.ask("Oops");
  laptop.network.delay = 10;
  laptop.chat.stop();
  assert.equal(laptop.chat.status, "ready");
  await allShow(both, "ready", "Oops");
  laptop.chat.sendMessage({ text: "Oops again" });
  laptop.chat.stop();
  await allShow(both, "ready", "Oops", "Oops again");
  assert.equal(replies.length, 0);
});

story("a late Stop leaves the next reply alone", async ({ laptop, phone, both, pass, allShow }) => {
  (await laptop.ask("One?")).say("One");
  await pass(100);
  phone.network.down();
  phone.chat.stop();
  (await laptop.ask("Two?")).say("Two");
  phone.online();
  await allShow(both, "streaming", "One?", "One", "Two?", "Two");
});

for (const closes of [false, true]) {
  story(`a tool runs once, ${closes ? "on another device if the first is closed" : "on the device that asked"}`, async ({ laptop, phone, replies, ran, allShow }) => {
    const reply = await phone.ask("Milk");
    if (closes) phone.close();
    reply.call("milk");
    reply.finish();
    await allShow([laptop], "streaming", "Milk", "<output-available>");
    assert.deepEqual([ran.length, ran[0].device === laptop, replies.length], [1, closes, 2]);
  });
}

story("a Stop while a tool runs keeps the model from continuing", async ({ laptop, phone, both, pass, allShow }) => {
  const reply = await laptop.ask("Milk");
  reply.call("milk");
  reply.finish();
  await pass(500);
  phone.chat.stop();
  await allShow(both, "ready", "Milk", "<output-available>");
});

story("two devices approve and continue at once, and the tool runs once", async ({ laptop, both, device, replies, paid, allShow }) => {
  const reply = await laptop.ask("Buy");
  reply.askToPay("bill");
  reply.finish("Pay?");
  await allShow(both, "ready", "Buy", "Pay?<approval-requested>");
  for (const { chat } of both) chat.addToolApprovalResponse({ id: "bill", approved: true }).then(() => chat.sendMessage());
  await allShow(both, "streaming", "Buy", "Pay?<output-available>");
  replies[1].finish("Paid.");
  await allShow([...both, device()], "ready", "Buy", "Pay?<output-available>Paid.");
  assert.deepEqual(paid, ["bill"]);
});

story("regenerating never removes a question that the device has not seen", async ({ laptop, phone, pass, allShow }) => {
  (await laptop.ask("One?")).finish("One.");
  await pass(100);
  phone.network.down();
  phone.chat.regenerate();
  (await laptop.ask("Two?")).finish("Two.");
  phone.online();
  await allShow([phone], "error", "One?", "One.", "Two?", "Two.");
  assert.equal(phone.chat.error.code, "expectation_failed");
});

story("a large question and its removal reach all devices", async ({ laptop, phone, both, allShow }) => {
  const text = "€😀".repeat(30_000);
  (await laptop.ask(text)).finish("Long.");
  await allShow(both, "ready", text, "Long.");
  phone.chat.messages = phone.chat.messages.slice(1);
  await allShow(both, "ready", "Long.");
});

for (const loss of ["trimmed", "deleted"]) {
  story(`stored messages stand in for replies that were ${loss}`, async ({ laptop, server, device, pass, allShow }) => {
    for (const word of ["One", "Two"]) (await laptop.ask(`${word}?`)).finish(`${word}.`);
    await pass(100);
    for (const run of runsOf(server)) loss === "trimmed" ? server.trim(run) : laptop.fanfare.deleteTopic(run);
    await pass(100);
    await allShow([device({ messages: laptop.chat.messages })], "ready", "One?", "One.", "Two?", "Two.");
    await allShow([device()], "error", "One?", "Two?");
  });

  story(`a chat goes on after its log was ${loss}`, async ({ laptop, both, server, device, pass, allShow }) => {
    (await laptop.ask("One?")).finish("One.");
    await pass(100);
    loss === "trimmed" ? server.trim(LOG) : laptop.fanfare.deleteTopic(LOG);
    await pass(100);
    const tablet = device({ messages: laptop.chat.messages });
    (await tablet.ask("Two?")).finish("Two.");
    await allShow([...both, tablet], "ready", "One?", "One.", "Two?", "Two.");
  });
}

story("a device that was away for longer than the retention says so", async ({ laptop, phone, server, pass, allShow }) => {
  (await laptop.ask("One?")).finish("One.");
  await pass(100);
  phone.network.down();
  (await laptop.ask("Two?")).finish("Two.");
  server.trim(LOG);
  phone.online();
  await allShow([phone], "error", "One?", "One.");
});

story("callbacks report what a device sees arrive, but not the past", async ({ laptop, device, pass }) => {
  const seen = [], callbacks = { onData: ({ data }) => seen.push(data), onFinish: ({ message }) => seen.push(textOf(message)) };
  device(callbacks);
  const reply = await laptop.ask("One?");
  reply.put({ type: "data-note", data: "thinking", transient: true });
  reply.finish("One.");
  await pass(100);
  device(callbacks);
  await pass(100);
  assert.deepEqual(seen, ["thinking", "One."]);
});

story("a refused question stays on its device, and regenerating sends it again", async ({ laptop, phone, both, allShow }) => {
  await laptop.ask("One?");
  await allShow([laptop], "error", "One?");
  await allShow([phone], "ready");
  laptop.chat.regenerate({ headers: { user: "anna" } });
  await allShow(both, "streaming", "One?", "");
  phone.chat.stop();
  await allShow(both, "streaming", "One?", "");
  assert.deepEqual(both.map(({ errors }) => errors.map(({ code }) => code)), [["forbidden"], ["forbidden"]]);
}, { authorize: ({ id, request }) => id === ID && request.headers.get("user") === "anna" });

story("a backend that stays away, a login page and a wrong prefix are reported", async ({ device, pass }) => {
  const responding = (status) => device({ fetch: async () => new Response("", { status }) });
  const devices = [responding(502), responding(200), device({ prefix: "t.acme" })];
  for (const one of devices) await one.ask("One?");
  await pass(60e3);
  assert.deepEqual(devices.map(({ chat }) => chat.error.code), ["http_502", "http_200", "invalid_argument"]);
});

story("a request that hangs is repeated, and asks the model once", async ({ laptop, replies, pass }) => {
  laptop.network.delay = 50e3;
  await laptop.ask("One?");
  laptop.network.delay = 10;
  for (let period = 0; period < 2; period++) {
    await pass(40e3);
    assert.equal(replies.length, 1);
  }
});

story("an exception of the backend fails the reply everywhere, and only its log has the text", async ({ laptop, both, allShow }, t) => {
  const log = t.mock.method(console, "error", () => {});
  await laptop.ask("One?");
  await allShow(both, "error", "One?");
  assert.deepEqual([log.mock.calls[0].arguments[0].message, laptop.chat.error.end], ["no API key", "failed"]);
  log.mock.restore();
}, { reply: () => assert.fail("no API key") });

story("the routes refuse malformed requests", async ({ handle, server }) => {
  const change = { id: "a", kind: "turn", topic: LOG, head: "0-0", count: 1 }, messages = [{ id: "m", role: "user", parts: [] }];
  const faults = [{ id: 7 }, { change: null }, { messages: [{ ...messages[0], parts: [null] }] }, { change: { ...change, run: "a.b" } }, { change: { ...change, count: 2 } }];
  for (const body of ["{", "null", ...faults.map((fault) => JSON.stringify({ id: ID, change, messages, ...fault }))]) {
    assert.equal((await handle(new Request("http://app", { method: "POST", body }))).status, 400, body);
  }
  assert.equal((await handle(new Request("http://app?id=anna&run=a.b", { method: "DELETE" }))).status, 400);
  assert.deepEqual(server.messages(LOG), []);
});

story("a device that leaves still sends its question, and catches up when it returns", async ({ laptop, phone, both, replies, allShow }) => {
  laptop.network.delay = 5000;
  await laptop.ask("One?");
  laptop.leave();
  await allShow([phone], "streaming", "One?", "");
  replies[0].finish("One.");
  await allShow([laptop], "streaming", "One?", "");
  laptop.chat.resumeStream();
  await allShow(both, "ready", "One?", "One.");
});

story("a connection without room for the reply reports that, and tries again after a pause", async ({ laptop, server, device, pass, allShow }) => {
  (await laptop.ask("One?")).finish("One.");
  await pass(100);
  server.refuse("limit_exceeded", { of: "subscribe", topic: runsOf(server)[0], times: 4 });
  const tablet = device();
  await pass(1000);
  assert.deepEqual(tablet.errors.map(({ code }) => code), ["limit_exceeded"]);
  await allShow([tablet], "ready", "One?", "One.");
});

story("an open page says that its chat was deleted", async ({ laptop, phone, pass }) => {
  (await laptop.ask("One?")).finish("One.");
  await pass(100);
  laptop.fanfare.deleteTopic(LOG);
  await pass(1000);
  assert.equal(phone.chat.error?.code, "gap");
});

story("a large question that is no longer retained is reported", async ({ laptop, server, device, pass }) => {
  (await laptop.ask("x".repeat(20_000))).finish("One.");
  await pass(100);
  laptop.fanfare.deleteTopic(`run.anna%2E7.${server.messages(LOG)[0].data.attachment}`);
  await pass(100);
  const tablet = device();
  await pass(1000);
  assert.equal(tablet.chat.error?.code, "gap");
});

story("a question outlasts the rate limit of its tenant", async ({ laptop, both, allShow }) => {
  laptop.network.refusals = [Response.json({ code: "rate_limited", detail: "too fast" }, { status: 429 })];
  await laptop.ask("One?");
  await allShow(both, "streaming", "One?", "");
});

story("a logout removes the messages", async ({ device, pass }) => {
  let token = await grant("s".repeat(32), "anna");
  const tablet = device({ token: () => token });
  (await tablet.ask("Secret?")).say("Secret");
  token = null;
  tablet.fanfare.refreshToken().catch(() => {});
  await pass(10e3);
  assert.deepEqual(tablet.chat.messages, []);
});

test("heartbeats fill a silence between events, but not within one", () => inWorld({}, async ({ pass }) => {
  const { readable, writable } = new TransformStream(), writer = writable.getWriter();
  let sent = "";
  const piped = withHeartbeats(readable).pipeTo(new WritableStream({ write: (text) => void (sent += text) }));
  for (const text of ["data: 1\n", "\n"]) await Promise.all([writer.write(text), pass(25e3)]);
  await Promise.all([writer.close(), piped, pass(25e3)]);
  assert.equal(sent, "data: 1\n\n:\n\n:\n\n");
}));

test("random sequences end with equal devices, and no tool runs twice", async (t) => {
  const { CHAT_SEED, FULL } = process.env, total = { ran: 0, paid: 0 };
  const seeds = CHAT_SEED ? [Number(CHAT_SEED)] : Array.from({ length: FULL ? 500 : 20 }, (_, index) => index + 1);
  for (const seed of seeds) {
    const trace = [];
    await inWorld({ seed, version: 6 + (seed % 2) }, async (world) => {
      for (const [name, count] of Object.entries(await playSequence(world, trace))) total[name] += count;
    }).catch((error) => {
      t.diagnostic(`CHAT_SEED=${seed}: ${trace.join(", ")}`);
      throw error;
    });
  }
  t.diagnostic(`${seeds.length} sequences ran ${total.ran} tools in pages, and ${total.paid} approved ones`);
  assert.ok(CHAT_SEED || (total.ran && total.paid));
});
