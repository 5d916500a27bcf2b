// Follows a chat's log and its runs, one after the other, and derives the state that all pages agree on.

import { defer, failure } from "../../failure.js";
import { above, positionAfter } from "../../position.js";
import { later } from "../../timing.js";
import { errorOf } from "../reading.js";
import { firstNeeded, KINDS, replaceTail } from "./log.js";
import { readRun } from "./reply.js";

/**
 * @typedef {import("./log.js").Message} Message @typedef {import("./log.js").Entry} Entry
 *
 * @typedef {object} State
 * @property {Message[]} messages
 * @property {import("./reply.js").ToolCall[]} calls The tool calls of the last run.
 * @property {boolean} [loaded] Whether the past has been read. Until then, the state is not shown.
 * @property {string} [head] The log's position, but only while there is nothing left to read.
 * @property {string} [turn] The id of the last turn.
 * @property {string} [exchange] The id of the turn that began the last exchange.
 * @property {string} [run] The run that is being read.
 * @property {boolean} [streaming] Whether that run has changed a message.
 * @property {boolean} [active] Whether the exchange may go on, which it does not after a Stop or an error.
 * @property {boolean} [claimed] Whether a page has claimed `calls`.
 * @property {Error} [error] Why the last run failed, or what is missing.
 *
 * @typedef {object} Listener
 * @property {(id: string, continued: Message | undefined, on: import("./reply.js").Progress) => ReturnType<typeof import("./reply.js").newBuilder>} build
 * @property {(entry: Entry) => void} entry Called when the state has an entry, before its run is read.
 * @property {() => void} changed
 * @property {(part: unknown) => unknown} data
 * @property {(result: { message: Message, isAbort: boolean, finishReason?: string }) => void} replied
 */

/** How long the log stays subscribed if the connection has no room for a run. Giving it up makes room, which starts the next attempt. */
const FULL_PAUSE = 3e3;

/** Returns the stored reply to a message, or the stored version of a reply. @param {Message[]} stored @param {Message | undefined} last */
function storedReply(stored, last) {
  const index = stored.findIndex(({ id }) => id === last?.id);
  return index < 0 ? undefined : stored.slice(index, index + 2).find(({ role }) => role === "assistant");
}

/** @param {State} state @param {Entry} entry @param {Message[] | undefined} tail */
function apply(state, { id, kind, after, question, run }, tail) {
  if (tail) state.messages = replaceTail(state.messages, after, tail);
  if (question) state.exchange = id;
  if (kind === "turn") Object.assign(state, { turn: id, run: tail && run, streaming: false, active: Boolean(tail && run), claimed: false, calls: [] });
  if (kind === "turn" || kind === "edit") state.error = undefined;
  if (kind === "claim") state.claimed = true;
  if (kind === "stop") Object.assign(state, { active: false, calls: [] });
  // A user's answer to the last message resumes a stopped exchange. The output of a tool that was already running does not.
  if (tail?.length === 1 && (kind === "approval" || (kind === "output" && !state.claimed))) state.active = true;
}

/** @param {import("../../../types/index.js").Fanfare} client @param {import("./log.js").Topics} topics @param {Message[]} stored @param {Listener} on */
export function follow(client, topics, stored, on) {
  /** @type {State} */
  const state = { messages: stored, calls: [] };
  const closing = new AbortController(), { signal } = closing;
  /** The log's retention bounds this, because nothing is appended while a run is open. @type {{ position: string, entry?: Entry }[]} */
  const unread = [];
  let arrival = defer(), hasMissed = false;

  /** @param {import("../../deletions.js").Item} item */
  function receive(item) {
    unread.push({ position: positionAfter(item), entry: KINDS.includes(item.data?.kind) ? item.data : undefined });
    // An empty log may change its epoch without having lost anything.
    const isLoss = item.type === "gap" ? item.reason === "trimmed" || state.turn : item.event === "$deleted";
    if (state.loaded && isLoss) hasMissed = true;
    state.head = undefined;
    arrival.resolve();
  }
  const subscription = client.subscribe(topics.log, receive, { from: "earliest", gap: receive, _keepalives: true });
  const nextArrival = () => (arrival = defer()).promise;

  function show() {
    state.loaded = true;
    if (!signal.aborted) on.changed();
  }

  /** @param {string} run */
  async function readReply(run) {
    const last = state.messages.at(-1), continued = last?.role === "assistant" ? last : undefined, topic = topics.run(run);
    const before = continued ? state.messages.slice(0, -1) : state.messages;
    const builder = on.build(run, continued, {
      message(message) {
        Object.assign(state, { messages: [...before, message], streaming: true });
        if (state.loaded) show();
      },
      data: (part) => state.loaded && !signal.aborted && on.data(part),
    });
    if (state.loaded) show();
    const end = await readRun(client, topic, signal, builder.add, () => state.loaded || show());
    const { calls, finishReason, error = errorOf(end, topic) } = await builder.finish();
    signal.throwIfAborted();
    const active = end === "done" && !error && finishReason !== "interrupted";
    Object.assign(state, { run: undefined, active, calls: active ? calls : [], error });
    if (end === "expired") {
      const kept = storedReply(stored, last);
      if (kept) state.messages = [...before, kept];
      state.error = kept ? undefined : failure({ code: "gap", topic, detail: "the reply is no longer retained: pass the stored `messages`" });
    }
    const message = state.messages[before.length] ?? { id: run, role: "assistant", parts: [] };
    if (state.loaded) on.replied({ message, isAbort: end === "stopped", finishReason });
  }

  /** @param {Entry} entry */
  async function read(entry) {
    let tail = entry.json && JSON.parse(entry.json);
    if (entry.attachment) await readRun(client, topics.run(entry.attachment), signal, (value) => (tail = value));
    signal.throwIfAborted();
    apply(state, entry, tail);
    if (entry.attachment && !tail) state.error = failure({ code: "gap", topic: topics.run(entry.attachment), detail: "a large message is no longer retained" });
    on.entry(entry);
    if (state.run) await readReply(state.run);
  }

  async function readAll() {
    await subscription.ready;
    const { start = "0-0", head = start } = subscription;
    while (!head.endsWith("-0") && above(head, unread.at(-1)?.position ?? start)) await nextArrival();
    unread.splice(0, firstNeeded(unread.map(({ entry }) => entry), stored));
    for (let position = start; !signal.aborted; await nextArrival()) {
      for (let item; (item = unread.shift()); position = item.position) if (item.entry) await read(item.entry);
      if (hasMissed) state.error = failure({ code: "gap", topic: topics.log, detail: "a part of the chat is no longer retained: reload the page" });
      hasMissed = false;
      state.head = position;
      show();
    }
  }

  function close() {
    closing.abort();
    subscription.close();
  }
  const ended = subscription.done.then(() => Promise.reject(failure({ code: "closed", topic: topics.log })));
  const done = Promise.race([readAll(), ended]);
  done.catch((error) => (error.code === "limit_exceeded" ? later(close, FULL_PAUSE) : close()));
  return { state, ready: subscription.ready, done, close };
}
