// A chat on simulated time: the in-memory node, two backend processes, perhaps a database, and devices with the real AI SDK whose networks can fail.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Chat as Chat6 } from "ai-6-react";
import { AbstractChat as AbstractChat6 } from "ai-6";
import { AbstractChat as AbstractChat7 } from "ai";
import { Chat as Chat7 } from "@ai-sdk/react";
import { createChatRoutes, createChatTransport, replyInChat, updateChat } from "../../src/ai.js";
import { connect } from "../../src/index.js";
import { fakeServer } from "../../src/testing.js";
import { sleep } from "../../src/wake.js";
import { newDatabase } from "./database.js";
import { simulate } from "./time.js";

const CHATS = { 6: Chat6, 7: Chat7 }, BUILDERS = { 6: AbstractChat6, 7: AbstractChat7 };
/** The dot must be escaped in topics. */
export const ID = "anna.7", LOG = "ai.anna%2E7";
export const runTopic = (run) => `run.anna%2E7.${run}`;

export const textOf = ({ parts }) => parts.map((part) => part.text ?? (part.state ? `<${part.state}>` : "")).join("");

export const message = (id, role, text) => ({ id, role, parts: [{ type: "text", text }] });
/** Returns earlier exchanges, such as "1?" and "1.". */
export const exchanges = (count) => Array.from({ length: count }, (_, at) => [message(`q${at + 1}`, "user", `${at + 1}?`), message(`r${at + 1}`, "assistant", `${at + 1}.`)]).flat();

/** Returns whether the last step has called tools, and each has its output or approval. */
export function isAnswered({ messages }) {
  const parts = messages.at(-1)?.parts ?? [];
  const calls = parts.slice(parts.findLastIndex(({ type }) => type === "step-start")).filter(({ toolCallId }) => toolCallId);
  return calls.length > 0 && calls.every(({ state }) => /^output-|-responded$/.test(state));
}

/** One call of the model, which says what the test tells it. It begins by paying what was approved. */
function newReply(turn, paid) {
  let output;
  const put = (...chunks) => reply.isOpen && chunks.forEach((chunk) => output.enqueue(chunk));
  const close = () => {
    if (reply.isOpen) output.close();
    reply.isOpen = false;
  };
  const reply = {
    ...turn,
    put,
    isOpen: true,
    stream: new ReadableStream({ start: (controller) => void (output = controller), cancel: () => (reply.isOpen = false) }),
    say: (delta) => put({ type: "text-delta", id: "text", delta }),
    call: (toolCallId, toolName = "addToCart") => put({ type: "tool-input-available", toolCallId, toolName, input: {} }),
    askToPay(toolCallId) {
      reply.call(toolCallId, "pay");
      put({ type: "tool-approval-request", toolCallId, approvalId: toolCallId });
    },
    finish(words = "") {
      reply.say(words);
      put({ type: "text-end", id: "text" }, { type: "finish" });
      close();
    },
  };
  turn.abortSignal.addEventListener("abort", close);
  put({ type: "start" });
  for (const { toolCallId, approval } of (turn.messages.at(-1)?.parts ?? []).filter(({ state }) => state === "approval-responded")) {
    if (approval.approved) paid.push(toolCallId);
    put({ type: approval.approved ? "tool-output-available" : "tool-output-denied", toolCallId, output: "paid" });
  }
  put({ type: "start-step" }, { type: "text-start", id: "text" });
  return reply;
}

/**
 * The network of a device or a backend. Its requests take `delay`, and the next `lostResponses` of them take effect but fail. Its requests to the node
 * take up to `maxLag`, and `bytes` counts both directions.
 */
function newNetwork(server, handle) {
  let socket;
  const check = () => assert.ok(!network.isDown, new TypeError("Failed to fetch"));
  const count = (...pieces) => pieces.forEach((piece = "") => (network.bytes += piece.size ?? Buffer.byteLength(piece)));
  async function counted(response) {
    count(await response.clone().text());
    return response;
  }
  const network = {
    bytes: 0,
    delay: 10,
    lostResponses: 0,
    isDown: false,
    down() {
      network.isDown = true;
      socket?.close(1006);
    },
    toNode: {
      transports: ["ws"],
      async fetch(url, init) {
        check();
        count(url, init?.body);
        if (network.maxLag) await sleep(Math.random() * network.maxLag);
        return counted(await server.options.fetch(url, init));
      },
      WebSocket: class extends server.options.WebSocket {
        constructor(...args) {
          super(...args);
          socket = this;
          this.addEventListener("message", ({ data }) => count(data));
          if (network.isDown) this.close();
        }

        send(frame) {
          count(frame);
          super.send(frame);
        }
      },
    },
    async toBackend(url, init) {
      check();
      await sleep(network.delay);
      count(url, init.body);
      const response = await counted(network.refusals?.shift() ?? await handle(new Request(`http://app${url}`, init)));
      check();
      if (!network.lostResponses) return response;
      network.lostResponses--;
      throw new TypeError("Failed to fetch");
    },
  };
  return network;
}

/** Runs a story in a new world. `routes` are further options of the backend. With `stored`, there is a database with these messages. */
export async function inWorld({ seed = 1, version = 6, routes, stored }, story) {
  const { pass, restore } = simulate(seed), server = fakeServer({ rules: { "run.>": { end_after: "30s" } } });
  const replies = [], paid = [], ran = [], database = stored && newDatabase(stored);

  function newBackend() {
    const network = newNetwork(server), fanfare = connect("http://fake", network.toNode);
    function reply(turn) {
      replies.push(newReply(turn, paid));
      return replies.at(-1).stream;
    }
    const whileAlive = (name) => (chat) => (network.isDown ? new Promise(() => {}) : database[name](chat));
    const saving = database && { load: whileAlive("load"), save: whileAlive("save"), authorize: () => true };
    return { network, options: { fanfare, reply, Chat: BUILDERS[version], ...saving, ...routes } };
  }
  const backends = [newBackend(), newBackend()];
  const anyBackend = () => backends[Math.floor(Math.random() * backends.length)].options;
  const handle = (request) => createChatRoutes(anyBackend())[request.method](request);
  const backend = {
    update: (change) => updateChat(anyBackend(), ID, change),
    reply: (change) => replyInChat(anyBackend(), ID, change),
    bytes: () => backends[0].network.bytes + backends[1].network.bytes,
    slowDown: (maxLag) => backends.forEach(({ network }) => (network.maxLag = maxLag)),
    /** Replaces the processes with these indexes. */
    kill(...indexes) {
      for (const index of indexes) backends.splice(index, 1, newBackend())[0].network.down();
    },
  };

  /** Lets the entries up to a position expire, with their runs. */
  function expire(through) {
    const items = server.messages(LOG), end = through ? items.findIndex(({ position }) => position === through) + 1 : items.length;
    for (const { data: { run, attachment, delta } } of items.slice(0, end)) {
      for (const name of [run, attachment, delta?.attachment]) if (name) server.trim(runTopic(name));
    }
    server.trim(LOG, through);
  }

  function device({ token, ...options } = {}) {
    const network = newNetwork(server, handle), fanfare = connect("http://fake", { ...network.toNode, token }), errors = [];
    const { chat, connect: follow, ...transport } = createChatTransport(CHATS[version], {
      fanfare,
      id: ID,
      load: Boolean(database),
      fetch: network.toBackend,
      sendAutomaticallyWhen: isAnswered,
      onError: (error) => errors.push(error),
      async onToolCall({ toolCall: { toolCallId } }) {
        ran.push({ toolCallId, device: it });
        await sleep(2000);
        await chat.addToolOutput({ toolCallId, output: "added" });
      },
      ...options,
    });
    const it = {
      ...transport, chat, network, fanfare, errors,
      leave: follow(),
      async ask(text) {
        chat.sendMessage({ text });
        await pass(500);
        return replies.at(-1);
      },
      online() {
        network.isDown = false;
        fanfare.retry();
      },
      close() {
        network.down();
        fanfare.close();
      },
    };
    return it;
  }

  /** Checks the status and the messages of devices, after time for all that is under way. */
  async function allShow(devices, ...expected) {
    await pass(15e3);
    for (const { chat } of devices) assert.deepEqual([chat.status, ...chat.messages.map(textOf)], expected);
  }

  try {
    await story({ server, handle, backend, database, expire, replies, paid, ran, device, pass, allShow });
  } finally {
    restore();
  }
}

/** Tells a story with each version of the SDK, in a world that has a laptop and a phone. */
export const storyIn = (setting) => (name, tell, routes) => test(name, async (t) => {
  for (const version of [6, 7]) {
    await inWorld({ ...setting, version, routes }, (world) => {
      const both = [world.device(), world.device()];
      return tell({ ...world, both, laptop: both[0], phone: both[1] }, t);
    });
  }
});
