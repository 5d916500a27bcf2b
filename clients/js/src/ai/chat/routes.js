// The backend of a chat: it appends the entries that pages ask for, and publishes the model's replies. It keeps nothing between
// requests, so any process can handle each of them.

import { newKey } from "../../content.js";
import { defer, Failure, failure, report } from "../../failure.js";
import { statusOf } from "../reading.js";
import { signalsOf } from "../signals.js";
import { checkClient, publishStream } from "../writing.js";
import { KINDS, topicsOf } from "./log.js";

/**
 * @typedef {import("./log.js").Entry} Entry @typedef {import("./log.js").Topics} Topics
 *
 * What a page asks for. The entry gets the last `count` messages of the request.
 * @typedef {Pick<Entry, "id" | "kind" | "after" | "run"> & { topic: string, head: string, count?: number }} Change
 */

/** The UTF-16 code units of the messages in an entry. Each takes up to 3 bytes, so the entry is within every topic's 64 KiB. */
const MAX_INLINE = 16_384;
/** The same for an attachment, which must fit the 32 MiB that the guide retains. */
const MAX_ATTACHMENT = 10e6;
/** The length of an id, which no topic's name could exceed. */
const MAX_ID = 255;

/** The status of each error that is not a fault of the backend. A page repeats a request after 503. @type {Record<string, number>} */
const STATUSES = { invalid_argument: 400, invalid_topic: 400, limit_exceeded: 403, expectation_failed: 409, payload_too_large: 413, rate_limited: 429 };
/** The errors that only a change of the backend's setup resolves. */
const MISCONFIGURED = ["unsupported", "forbidden", "unauthenticated", "closed"];

/** @param {unknown} id */
const isId = (id) => typeof id === "string" && id.length > 0 && id.length <= MAX_ID;
/** @param {unknown} key */
const isKey = (key) => typeof key === "string" && /^\w{1,64}$/.test(key);
/** @param {any} message */
const isMessage = (message) => isId(message?.id) && isId(message.role) && Array.isArray(message.parts) && message.parts.every((/** @type {any} */ part) => isId(part?.type));

/** @param {any} body */
function isChange({ messages, change }) {
  if (!Array.isArray(messages) || !messages.every(isMessage) || !KINDS.includes(change?.kind)) return false;
  const { id, kind, after, run, count = 0 } = change;
  if (!isKey(id) || !Number.isInteger(count) || count < 0 || count > messages.length) return false;
  return (after === undefined || isId(after)) && (run === undefined || (kind === "turn" && isKey(run)));
}

/** @param {number} status @param {string} code @param {string} detail */
const refusal = (status, code, detail) => Response.json({ code, detail }, { status });

/** @param {any} error */
function responseTo(error) {
  if (!(error instanceof Failure)) throw error;
  const { code, message } = /** @type {import("../../../types/index.js").Failure} */ (error);
  if (STATUSES[code]) return refusal(STATUSES[code], code, message.replace(`${code}: `, ""));
  console.error(error);
  return refusal(MISCONFIGURED.includes(code) ? 500 : 503, code, "the backend could not write to the chat: see its log");
}

/** Encodes chunks as lines. The stream exists at once, so a Stop or an error during `make` ends the run. @param {() => Promise<ReadableStream<unknown>>} make @param {AbortSignal} signal */
function linesOf(make, signal) {
  const reader = make().then((chunks) => chunks.getReader());
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await reader.then((chunks) => chunks.read()).catch((error) => {
        if (!signal.aborted) console.error(error);
        throw error;
      });
      if (done) controller.close();
      else controller.enqueue(`${JSON.stringify(value)}\n`);
    },
    cancel: async (reason) => (await reader).cancel(reason),
  });
}

/** @type {typeof import("../../../types/ai.js").createChatRoutes} */
export function createChatRoutes({ fanfare, reply, authorize, waitUntil, prefix }) {
  checkClient(fanfare);
  const signals = signalsOf(fanfare);

  /** @param {Topics} topics @param {unknown[]} messages @returns {Promise<Pick<Entry, "json" | "attachment">>} */
  async function store(topics, messages) {
    const json = JSON.stringify(messages);
    if (json.length <= MAX_INLINE) return { json };
    if (json.length > MAX_ATTACHMENT) throw failure({ code: "payload_too_large", detail: "the message is too large: upload its files, and send their URLs" });
    const attachment = newKey(), topic = topics.run(attachment);
    const source = new ReadableStream({
      start(controller) {
        controller.enqueue(`${json}\n`);
        controller.close();
      },
    });
    await publishStream(await fanfare.open(topic), () => source, signals.claim(topic), () => {}).pipeTo(new WritableStream());
    return { attachment };
  }

  /** Appends an entry, and returns its run, if the model is to write one. @param {Topics} topics @param {Change} change @param {import("./log.js").Message[]} messages */
  async function append(topics, { id, kind, after, count, head, topic, run: name }, messages) {
    if (topic !== topics.log) throw failure({ code: "invalid_argument", detail: "give the page and the routes the same `prefix`" });
    // `expect` decides, but asking first saves creating topics in vain. An empty log fits any head, because it may have been forgotten.
    const log = await statusOf(fanfare, topics.log);
    if (log.exists && log.head !== head) throw failure({ code: "expectation_failed", detail: "the chat has changed: read it, and decide again" });
    const tail = count === undefined ? {} : await store(topics, messages.slice(messages.length - count));
    // The run is opened before pages learn of it, so that the cluster ends it if this process dies.
    const run = name ? await fanfare.open(topics.run(name)).catch((error) => (error.end ? undefined : Promise.reject(error))) : undefined;
    const last = messages.at(-1), question = kind === "turn" && last?.role !== "assistant" ? last?.id : undefined;
    try {
      await fanfare.publish(topics.log, { id, kind, after, question, run: run && name, ...tail }, { expect: log.exists ? head : "0-0" });
    } catch (error) {
      await run?.fail().catch(report);
      throw error;
    }
    return run;
  }

  /** Resolves when the reply has ended. @param {import("../../../types/index.js").Run} run @param {string} topic @param {Request} request @param {any} body */
  async function write(run, topic, request, body) {
    const finished = defer(), abortSignal = signals.get(topic);
    const make = async () => reply({ id: body.id, messages: body.messages, abortSignal, request, body });
    await publishStream(run, () => linesOf(make, abortSignal), signals.claim(topic), finished.resolve).cancel();
    await finished.promise;
  }

  /**
   * @param {(request: Request) => Promise<any>} parse @param {(body: any) => boolean} isValid
   * @param {(topics: Topics, body: any, request: Request) => Promise<{ writing?: Promise<void> }>} handle
   * @returns {(request: Request) => Promise<Response>}
   */
  const route = (parse, isValid, handle) => async (request) => {
    const finished = defer();
    // A platform may accept this only while the request is being handled, so it precedes the first `await`.
    waitUntil?.(finished.promise);
    try {
      const body = await parse(request).catch(() => undefined);
      if (!isId(body?.id) || !isValid(body)) return refusal(400, "invalid_argument", "call this route through useSharedChat or createChatTransport");
      const verdict = authorize ? await authorize({ id: body.id, request, body }) : true;
      if (verdict instanceof Response) return verdict;
      if (verdict !== true) return refusal(403, "forbidden", "this user may not change the chat");
      finished.resolve((await handle(topicsOf(body.id, prefix), body, request)).writing);
      return new Response(null, { status: 204 });
    } catch (error) {
      return responseTo(error);
    } finally {
      finished.resolve();
    }
  };

  return {
    POST: route((request) => request.json(), isChange, async (topics, body, request) => {
      const run = await append(topics, body.change, body.messages);
      return { writing: run && write(run, topics.run(body.change.run), request, body) };
    }),
    DELETE: route(async ({ url }) => Object.fromEntries(new URL(url).searchParams), ({ run }) => isKey(run), async (topics, { run }) => {
      await signals.stop(topics.run(run));
      return {};
    }),
  };
}
