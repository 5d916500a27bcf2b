// A random sequence of what three devices, the model and the network can do to a chat, and what must hold afterwards.

import assert from "node:assert/strict";
import { isAnswered, LOG, textOf } from "./world.js";

const STEPS = 30;
const pick = (list) => list[Math.floor(Math.random() * list.length)];
const plain = (value) => JSON.parse(JSON.stringify(value));
const assertUnique = (list, what) => assert.deepEqual(list, [...new Set(list)], what);

/** Plays a sequence, and returns how often tools ran. `trace` receives the steps. */
export async function playSequence({ server, replies, paid, ran, device, pass }, trace) {
  const devices = [device(), device(), device()], asked = [];
  const partsOf = ({ chat }) => chat.messages.flatMap(({ parts }) => parts);
  const acts = {
    ask(one, text) {
      asked.push({ one, text });
      one.chat.sendMessage({ text });
    },
    edit({ chat }, text) {
      const question = pick(chat.messages.filter(({ role }) => role === "user"));
      if (question) chat.sendMessage({ text, messageId: question.id });
    },
    regenerate: ({ chat }) => chat.messages.length && chat.regenerate({ messageId: pick(chat.messages.slice(-3)).id }),
    stop: ({ chat }) => chat.stop(),
    approve() {
      for (const one of devices) {
        const part = partsOf(one).findLast(({ state }) => state === "approval-requested");
        if (part && Math.random() < 0.7) one.chat.addToolApprovalResponse({ id: part.approval.id, approved: Math.random() < 0.8 });
      }
    },
    say: (_, word) => replies.at(-1)?.say(word),
    finish(_, word) {
      for (const [index, tool] of pick([[], ["call"], ["call", "call"], ["askToPay"], ["call", "askToPay"]]).entries()) replies.at(-1)?.[tool](word + index);
      replies.at(-1)?.finish();
    },
    failModel: () => replies.at(-1)?.put({ type: "error", errorText: "overloaded" }),
    toggleNetwork: (one) => (one.network.isDown ? one.online() : one.network.down()),
    changeDelay: ({ network }) => (network.delay = pick([10, 800, 2000, 5000])),
    loseResponse: ({ network }) => network.lostResponses++,
    cutAll: () => server.cut(),
    reload(one) {
      one.close();
      devices[devices.indexOf(one)] = device({ messages: Math.random() < 0.5 ? plain(replies.at(-1)?.messages ?? []) : [] });
    },
  };
  const names = [...Object.keys(acts), "ask", "ask", "approve", "approve", "say", "finish", "finish", "finish", "finish"];
  for (let step = 0; step < STEPS; step++) {
    const [name, one, pause] = [pick(names), pick(devices), pick([0, 5, 100, 1000, 3000])];
    trace.push(`${name}(${devices.indexOf(one)}) +${pause}`);
    acts[name](one, `[${step}]`);
    await pass(pause);
  }

  for (const one of devices) one.online();
  for (let entries, rounds = 0; entries !== server.messages(LOG).length; rounds++) {
    assert.ok(rounds < STEPS, "the chat comes to rest");
    entries = server.messages(LOG).length;
    replies.at(-1)?.finish(".");
    await pass(20e3);
  }
  const fresh = device();
  await pass(100);
  const { messages } = fresh.chat, log = server.messages(LOG).map(({ data }) => data);
  for (const { chat, errors } of devices) {
    assert.deepEqual(plain(chat.messages), plain(messages));
    assert.match(chat.status, /ready|error/);
    for (const { message } of errors) assert.match(message, /overloaded|changed meanwhile/);
  }
  assertUnique(messages.map(({ id }) => id), "no message is doubled");
  assertUnique(messages.flatMap((message) => textOf(message).match(/\[\d+\]/g) ?? []), "no word is doubled");
  assertUnique(log.map(({ id }) => id), "no action is doubled");
  assertUnique(ran.map(({ toolCallId }) => toolCallId), "no tool of the page runs twice");
  assertUnique(paid, "no approved tool runs twice");
  assert.equal(replies.length, log.filter(({ run }) => run).length, "each turn asks the model once");
  assert.ok(replies.every(({ isOpen }) => !isOpen), "no model runs on");
  for (const { one, text } of asked) assert.ok(!devices.includes(one) || log.some(({ json }) => json?.includes(text)), `the question ${text} arrives`);
  for (const { toolCallId, device: one } of ran) {
    const part = partsOf(fresh).find((part) => part.toolCallId === toolCallId);
    if (part && devices.includes(one)) assert.equal(part.state, "output-available");
  }

  const turn = log.findLastIndex(({ kind }) => kind === "turn"), since = log.slice(turn).map(({ kind }) => kind);
  const isDone = server.messages(`${LOG.replace("ai", "run")}.${log[turn]?.run}`).at(-1)?.end === "done";
  if (isDone && !fresh.chat.error && !since.includes("stop")) {
    assert.ok(since.includes("claim") || !textOf(messages.at(-1)).includes("<input-available>"), "a device takes the last reply's tools");
    assert.ok(!isAnswered({ messages }), "a device lets the model continue");
  }
  return { ran: ran.length, paid: paid.length };
}
