// A chat on simulated time: the in-memory node, two backend processes, and devices with the real AI SDK whose networks can fail.

import assert from "node:assert/strict";
import { Chat as Chat6 } from "@ai-sdk/react";
import { Chat as Chat7 } from "ai-7-react";
import { createChatRoutes, createChatTransport } from "../../src/ai.js";
import { connect } from "../../src/index.js";
import { fakeServer } from "../../src/testing.js";
import { sleep } from "../../src/wake.js";
import { simulate } from "./time.js";

const CHATS = { 6: Chat6, 7: Chat7 };
/** The dot must be escaped in topics. */
export const ID = "anna.7", LOG = "ai.anna%2E7";

export const textOf = ({ parts }) => parts.map((part) => part.text ?? (part.state ? `<${part.state}>` : "")).join("");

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
  for (const { toolCallId, approval } of turn.messages.at(-1).parts.filter(({ state }) => state === "approval-responded")) {
    if (approval.approved) paid.push(toolCallId);
    put({ type: approval.approved ? "tool-output-available" : "tool-output-denied", toolCallId, output: "paid" });
  }
  put({ type: "start-step" }, { type: "text-start", id: "text" });
  return reply;
}

/** A device's network. Its requests take `delay`, and the next `lostResponses` of them take effect but fail. */
function newNetwork(server, handle) {
  let socket;
  const check = () => assert.ok(!network.isDown, new TypeError("Failed to fetch"));
  const network = {
    delay: 10,
    lostResponses: 0,
    isDown: false,
    down() {
      network.isDown = true;
      socket?.close(1006);
    },
    toNode: {
      transports: ["ws"],
      fetch: async (...request) => check() ?? server.options.fetch(...request),
      WebSocket: class extends server.options.WebSocket {
        constructor(...args) {
          super(...args);
          socket = this;
          if (network.isDown) this.close();
        }
      },
    },
    async toBackend(url, init) {
      check();
      await sleep(network.delay);
      const response = network.refusals?.shift() ?? await handle(new Request(`http://app${url}`, init));
      check();
      if (!network.lostResponses) return response;
      network.lostResponses--;
      throw new TypeError("Failed to fetch");
    },
  };
  return network;
}

/** Runs a story in a new world. `routes` are further options of the backend. */
export async function inWorld({ seed = 1, version = 6, routes }, story) {
  const { pass, restore } = simulate(seed), server = fakeServer({ rules: { "run.>": { end_after: "30s" } } });
  const replies = [], paid = [], ran = [];

  function newBackend() {
    const fanfare = connect("http://fake", server.options);
    function reply(turn) {
      replies.push(newReply(turn, paid));
      return replies.at(-1).stream;
    }
    return createChatRoutes({ fanfare, reply, ...routes });
  }
  const backends = [newBackend(), newBackend()];
  const handle = (request) => backends[Math.floor(Math.random() * backends.length)][request.method](request);

  function device({ token, ...options } = {}) {
    const network = newNetwork(server, handle), fanfare = connect("http://fake", { ...network.toNode, token }), errors = [];
    const { chat, connect: follow } = createChatTransport(CHATS[version], {
      fanfare,
      id: ID,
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
      chat, network, fanfare, errors,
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
    await story({ server, handle, replies, paid, ran, device, pass, allShow });
  } finally {
    restore();
  }
}
