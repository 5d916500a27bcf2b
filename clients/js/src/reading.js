// Requests that read once, from any node: pages of messages, and member lists.

import { asked, backOff, needsToken } from "./course.js";
import { failure } from "./failure.js";
import { tooLong } from "./groups.js";
import { above, minPosition, place } from "./position.js";
import { ending, request } from "./request.js";
import { show } from "./topic.js";
import { chance, clock } from "./wake.js";

/**
 * @typedef {import("./course.js").End} End @typedef {ReturnType<typeof newReading>} Reading
 *
 * `deadline`: when to give up; `wanted`: whether the result is still needed.
 * @typedef {{ deadline?: number, wanted?(): boolean }} Limits
 */

/** The bounds for the time of one attempt. */
const MIN_ATTEMPT = 1e3, MAX_ATTEMPT = 15e3;

/**
 * @param {{ fetch: typeof fetch, patience: number }} settings
 * @param {import("./scheduler.js").Scheduler} scheduler @param {import("./credentials.js").Tokens} tokens
 * @param {{ url(): string, rotate(): void }} nodes @param {() => End | undefined} ended Why the client cannot make requests.
 */
export function newReading({ fetch: ask, patience }, { due, until }, tokens, nodes, ended) {
  /** The requests under way, and when each makes its next attempt. @type {Set<{ topic: string, at: number }>} */
  const pending = new Set();

  /** One attempt, which includes reading the body. @param {string} path @param {string} token @param {number} deadline */
  async function attempt(path, token, deadline) {
    const abort = new AbortController();
    /** @type {any} */
    let timer;
    // A replacement of `fetch` may ignore the signal.
    const timeout = new Promise((_, reject) => {
      timer = setTimeout(reject, Math.min(Math.max(deadline - clock(), MIN_ATTEMPT), MAX_ATTEMPT), { code: "unreachable", detail: "no node responded in time" });
    });
    try {
      return await Promise.race([timeout, request(ask, `${nodes.url()}/v1/${path}`, token, { signal: abort.signal }).then((response) => response.json())]);
    } catch (error) {
      abort.abort();
      throw ending(error);
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Asks about a topic until a node responds.
   * @param {string} route @param {string} topic @param {(last?: End) => string} query It is given the last error. @param {Limits} [limits]
   */
  async function get(route, topic, query, { deadline = clock() + patience, wanted = () => true } = {}) {
    const me = { topic, at: 0 }, access = tokens.access(topic);
    /** @type {import("./credentials.js").Token | undefined} */
    let token;
    /** @type {End | undefined} */
    let last;
    const ready = () => (token = tokens.get()) && tokens.allows(access, token) && due(me.at);
    pending.add(me);
    try {
      if (!nodes.url()) throw failure(ended() ?? {});
      for (let tries = 0; (await until(() => !wanted() || ready(), deadline)) && wanted() && token; ) {
        const used = token;
        try {
          const body = await attempt(`${route}?${new URLSearchParams({ topic })}&${query(last)}`, used.text, deadline);
          tokens.accept(used);
          return body;
        } catch (/** @type {any} */ error) {
          last = error;
          if (tooLong(error) || tokens.isFinal(access, used, error)) throw failure({ ...error, topic });
          if (!needsToken(error)) {
            me.at = clock() + (error.local ? 1e3 : backOff(tries++, chance()) + asked(error));
            nodes.rotate();
          }
          if (clock() >= deadline) break;
        }
      }
      const error = failure(ended() ?? tokens.explain(last) ?? { code: "token_failed" });
      throw Object.assign(error, { topic });
    } finally {
      pending.delete(me);
    }
  }

  /**
   * Reads messages that exist.
   * @param {string} topic @param {string} from @param {number} limit @param {() => string | undefined} least The head must be at least here. @param {Limits} limits
   */
  async function read(topic, from, limit, least, limits) {
    /** @param {End} [last] */
    const query = (last) => {
      const position = minPosition(least()), wait = last?.code === "not_ready" ? "&wait=1" : "";
      // `wait` also holds back a page that is empty, so it is used only for a node that is behind.
      return `from=${encodeURIComponent(from).replace("%3A", ":")}&limit=${limit}${position ? `&min_position=${position}${wait}` : ""}`;
    };
    const body = await get("poll", topic, query, limits);
    if (!body?.topics?.[topic] || !body.items) throw failure({ code: "bad_response", topic });
    return { ...body.topics[topic], items: body.items, more: body.more };
  }

  return {
    get,
    read,
    topics: () => [...pending].map(({ topic }) => topic),

    /** Ends the back-off. */
    hurry() {
      for (const one of pending) one.at = 0;
    },

    /** @type {import("../types/index.js").Fanfare["page"]} */
    async page(topic, { last = 50, before, atLeast } = {}) {
      // Before 7-300 are 50 from 7-249 on; before 7-30 only 29.
      const [epoch, offset] = (before ?? "0-0").split("-"), start = Number(offset) - last - 1;
      const limit = before && start < 0 ? last + start || 1 : last;
      let from = before ? `${epoch}-${Math.max(start, 0)}` : `last:${last}`, response;
      /** @type {any[]} */
      const items = [];
      do {
        response = await read(topic, from, limit - items.length, () => atLeast, {});
        items.push(...response.items);
        from = place(items.at(-1) ?? {});
      } while (response.more && items.length < limit);
      return {
        items: items.filter((item) => !before || above(before, place(item))).map((item) => show(item, true)),
        head: response.head,
        more: items.length >= last && !/-1$/.test(items[0].position) && !items.some(({ reason }) => /trimmed|epoch_changed/.test(reason)),
      };
    },
  };
}
