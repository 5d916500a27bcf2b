// What a page can do to a chat. Another page may be first, so each action decides anew from the state at which it would be appended.

import { failure } from "../../failure.js";
import { isSame } from "./log.js";

/**
 * @typedef {import("./log.js").Message} Message @typedef {import("./follower.js").State} State
 *
 * @typedef {object} Action
 * @property {import("./log.js").Kind} kind
 * @property {(state: State) => Message[] | Error | undefined} decide Returns the new messages, an error for the user, or nothing if the action is obsolete.
 * @property {boolean} [interrupts] Whether it stops a reply in progress. Otherwise it waits for the end.
 * @property {Message} [question] A new message of the user.
 */

/** @param {Message[]} messages @param {Message} message */
const versionIn = (messages, message) => messages.find(({ id }) => id === message.id);

/** Adds a message after whatever the chat has by then. @param {Message} question @returns {Action} */
export const ask = (question) => ({
  kind: "turn",
  interrupts: true,
  question,
  decide: ({ messages }) => (versionIn(messages, question) ? undefined : [...messages, question]),
});

/**
 * Replaces the messages, unless that would remove one that the user has not seen. A turn may remove a reply, because it asks for a new one.
 * @param {"turn" | "edit"} kind @param {Message[]} seen @param {Message[]} wanted @returns {Action}
 */
export function rewrite(kind, seen, wanted) {
  const known = new Set([...seen, ...wanted].map(({ id }) => id));
  const untouched = new Set(wanted.filter((message) => isSame(message, versionIn(seen, message))));
  return {
    kind,
    interrupts: kind === "turn",
    decide({ messages }) {
      const result = wanted.flatMap((message) => (untouched.has(message) ? versionIn(messages, message) ?? [] : message));
      const hasUnseen = messages.some(({ id, role }) => !known.has(id) && (kind === "edit" || role !== "assistant"));
      if (hasUnseen || result.length < wanted.length) return failure({ code: "expectation_failed", detail: "the chat has changed meanwhile: try again" });
      return kind === "edit" && result.length === messages.length && result.every((message, at) => isSame(message, messages[at])) ? undefined : result;
    },
  };
}

/** Lets the model continue the last message, unless another page has done so. @param {State} seen @param {boolean} [isAutomatic] @returns {Action} */
export const proceed = ({ loaded, turn, messages: seen }, isAutomatic) => ({
  kind: "turn",
  decide(state) {
    const isCurrent = loaded ? state.turn === turn : !state.run && isSame(state.messages.at(-1), seen.at(-1));
    return isCurrent && (state.active || !isAutomatic) ? state.messages : undefined;
  },
});

/**
 * Changes the parts that wait for an answer, so the first answer stands. It keeps to one message, because models reuse the ids of calls.
 * @param {"output" | "approval"} kind @param {Message[]} seen @param {(part: any) => boolean} waits @param {(part: any) => object} change @returns {Action}
 */
function answer(kind, seen, waits, change) {
  const asking = seen.filter(({ parts }) => parts.some(waits)).at(-1);
  return {
    kind,
    decide({ messages }) {
      const current = asking && versionIn(messages, asking);
      if (!current?.parts.some(waits)) return undefined;
      const parts = current.parts.map((part) => (waits(part) ? { ...part, ...change(part) } : part));
      return messages.map((message) => (message === current ? { ...current, parts } : message));
    },
  };
}

/** @param {Message[]} seen @param {{ toolCallId: string, state?: string, output?: unknown, errorText?: string }} result */
export const addOutput = (seen, { toolCallId, state = "output-available", output, errorText }) =>
  answer("output", seen, (part) => part.toolCallId === toolCallId && !part.state?.startsWith("output-"), () => ({ state, output, errorText }));

/** @param {Message[]} seen @param {{ id: string, approved: boolean, reason?: string }} response */
export const approve = (seen, { id, approved, reason }) =>
  answer("approval", seen, (part) => part.state === "approval-requested" && part.approval.id === id,
    (part) => ({ state: "approval-responded", approval: { ...part.approval, approved, reason } }));

/** Returns the calls that the backend has left to the page. @param {State} state */
export const openCalls = ({ calls, messages }) =>
  calls.filter(({ toolCallId }) => messages.at(-1)?.parts.some((part) => part.toolCallId === toolCallId && part.state === "input-available"));

/** @param {State} seen @returns {Action} */
export const claim = ({ turn }) => ({
  kind: "claim",
  decide: (state) => (state.turn === turn && !state.claimed && openCalls(state).length ? state.messages : undefined),
});

/** Stops an exchange, even between two of its runs, but never one that the user has not seen. @param {(string | undefined)[]} exchanges @returns {Action} */
export const stop = (exchanges) => ({
  kind: "stop",
  interrupts: true,
  decide: ({ active, exchange, messages }) => (active && exchanges.includes(exchange) ? messages : undefined),
});
