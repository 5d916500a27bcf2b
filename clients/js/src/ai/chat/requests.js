// A page's requests to the routes of its chat. All of them are safe to repeat.

import { backOff } from "../../course.js";
import { failure } from "../../failure.js";
import { later } from "../../timing.js";
import { randomInt, sleep } from "../../wake.js";

/** @typedef {import("../../../types/ai.js").ChatRequestOptions} RequestOptions @typedef {import("./transport.js").Options} Options */

/** How often a request may fail while the page is online. The pauses add up to about 20 s, which outlasts a restart. */
const MAX_FAILURES = 12;
/** Limits a pause to 4 s, because the user is waiting. */
const MAX_DOUBLINGS = 3;
/** When a request without a response is first repeated. It is not cancelled, because it may be a slow upload. */
const FIRST_TIMEOUT = 30e3;
/** The statuses of a backend or a cluster that is away. */
const TEMPORARY = [408, 502, 503, 504];

/** @template T @param {import("../../../types/ai.js").Resolvable<T> | undefined} value @returns {Promise<T | undefined>} */
const resolve = async (value) => (value instanceof Function ? value() : value);

/** @param {Response} response */
async function refusalOf(response) {
  const text = await response.text().catch(() => ""), general = { code: `http_${response.status}`, detail: text };
  try {
    const { code, detail } = JSON.parse(text);
    return failure(code && detail ? { code, detail } : general);
  } catch {
    return failure(general);
  }
}

/** @param {() => Options} options */
export function newRequests(options) {
  /** @param {string} query @param {RequestInit} init @param {RequestOptions} extra */
  async function send(query, init, extra) {
    const { api = "/api/chat", fetch = globalThis.fetch, credentials } = options(), headers = new Headers(init.headers);
    for (const more of [await resolve(options().headers), extra.headers]) new Headers(more).forEach((value, name) => headers.set(name, value));
    return fetch(query ? `${api}${api.includes("?") ? "&" : "?"}${query}` : api, { ...init, headers, credentials });
  }

  /** @param {() => Promise<Response>} attempt @param {() => boolean} isWanted */
  async function repeat(attempt, isWanted) {
    for (let tries = 0, failures = 0, timeout = FIRST_TIMEOUT; isWanted(); tries++) {
      let timer, cause;
      /** @type {Promise<undefined>} */
      const late = new Promise((done) => (timer = later(() => done(void (timeout *= 2)), timeout)));
      const response = await Promise.race([attempt().catch((error) => void (cause = error)), late]);
      clearTimeout(timer);
      // The log tells whose entry was appended. Any other success is not from the routes, but for example from a login page.
      if (response?.status === 204) return;
      const error = response ? await refusalOf(response) : failure({ code: "unreachable", detail: "the chat's backend does not respond", cause });
      if (error.code === "expectation_failed") return;
      if (response && !TEMPORARY.includes(response.status) && error.code !== "rate_limited") throw error;
      const isOffline = !response && ["connecting", "checking"].includes(options().fanfare.status.state);
      if (!isOffline && ++failures >= MAX_FAILURES) throw error;
      await sleep(backOff(Math.min(tries, MAX_DOUBLINGS), randomInt()));
    }
  }

  return {
    /** @param {() => object} makeBody Called for each attempt. @param {RequestOptions} extra @param {() => boolean} isWanted */
    append: (makeBody, extra, isWanted) => repeat(async () => {
      const body = JSON.stringify({ ...(await resolve(options().body)), ...extra.body, id: options().id, ...makeBody() });
      return send("", { method: "POST", headers: { "Content-Type": "application/json" }, body }, extra);
    }, isWanted),

    /** With `keepalive`, a Stop arrives even if the page is closed next. @param {string} run @param {RequestOptions} extra @param {() => boolean} isWanted */
    stop: (run, extra, isWanted) => repeat(() => send(`${new URLSearchParams({ id: options().id, run })}`, { method: "DELETE", keepalive: true }, extra), isWanted),
  };
}
