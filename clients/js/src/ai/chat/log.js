// A chat that all devices share (docs/ai.md).
//
// Its *log* is a topic of *entries*, each of which may replace the end of the chat's messages. A *turn* is an entry that asks the model,
// and names the *run*: a topic that ends, with one chunk of the AI SDK on each line. An *exchange* is a turn for a user's message,
// with the turns that continue its reply. Pages read these topics (follower.js), and only the backend writes them (routes.js).
//
// 1. The messages depend only on the log and its runs, so all pages that have read them show the same.
// 2. An entry is appended only at the head that its page had read, after the last run has ended. So a request can be repeated, and
//    of two pages that act at once, one succeeds, and the other decides again (session.js).
// 3. A page runs the tools of a reply only when it reads its own claim in the log.
//
// For example, "Add milk" is a `turn` whose run calls a tool. The laptop appends a `claim`, runs the tool, and appends its `output`.
// Both the laptop and the phone then ask for a second `turn` at that head, and one of them gets it.

import { segment } from "../../token.js";

/**
 * @typedef {import("../../../types/ai.js").ChatMessage} Message
 * @typedef {typeof KINDS[number]} Kind
 * @typedef {ReturnType<typeof topicsOf>} Topics
 *
 * @typedef {object} Entry
 * @property {string} id The page chooses it, to recognize its entry.
 * @property {Kind} kind
 * @property {string} [after] The id of the last message that stays.
 * @property {string} [json] The messages that follow it.
 * @property {string} [attachment] The run that holds `json` instead, if it is large.
 * @property {string} [question] The id of the user's message, if this begins an exchange.
 * @property {string} [run] A turn that was stopped before it began has none.
 */

export const KINDS = /** @type {const} */ (["turn", "edit", "claim", "output", "approval", "stop"]);

/** A run's topic includes its chat, so that the right to one chat reaches no other. @param {string} id @param {string} [prefix] */
export function topicsOf(id, prefix) {
  const start = prefix ? `${prefix}.` : "", chat = segment(id);
  return { log: `${start}ai.${chat}`, run: (/** @type {string} */ run) => `${start}run.${chat}.${run}` };
}

/** @param {Message | undefined} a @param {Message | undefined} b */
export const isSame = (a, b) => a === b || JSON.stringify(a) === JSON.stringify(b);

/** Returns how many messages at the start are unchanged. @param {Message[]} before @param {Message[]} after */
export function countUnchanged(before, after) {
  const index = after.findIndex((message, at) => !isSame(message, before[at]));
  return index < 0 ? after.length : index;
}

/** @param {Message[]} messages @param {string | undefined} after @param {Message[]} tail */
export function replaceTail(messages, after, tail) {
  if (after === undefined) return tail;
  const index = messages.findIndex(({ id }) => id === after);
  if (index >= 0) return [...messages.slice(0, index + 1), ...tail];
  // The earlier message has expired before this page could read it.
  const first = messages.findIndex(({ id }) => id === tail[0]?.id);
  return [...(first < 0 ? messages : messages.slice(0, first)), ...tail];
}

/**
 * Returns the index of the first entry that a page must read. Stored messages that have a question also have all that preceded it.
 * @param {(Entry | undefined)[]} entries @param {Message[]} stored
 */
export function firstNeeded(entries, stored) {
  const unmatched = new Set(stored.map(({ id }) => id));
  return entries.reduce((first, entry, index) => (entry?.question && unmatched.delete(entry.question) ? index : first), 0);
}
