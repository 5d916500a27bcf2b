// Short polls of one topic, on their own: no client, no open connection. Each answer names the URL of the next request,
// which is the same for all who have read as far. Browsers add `If-None-Match` by themselves.

import { refuseLossy } from "./content.js";

const LONGEST = 60_000;
/** After a failure a member asks again so soon, or as soon as it would have. */
const SOON = 4000;
/** A request without a response is given up after this time. */
const TIMEOUT = 15_000;

/** A proxy's page has no members. @param {string} text */
function parse(text) {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

/** The parameters by which each poll joins. @param {string} topic @param {number} every @param {import("../types/poll.js").PollOptions["join"]} join */
function joining(topic, every, join) {
  if (!join) return "";
  // The timers of hidden pages may be a minute late.
  const stay = 70 + Math.ceil((every * 1.1) / 1000);
  if (stay > 300) throw new RangeError("a member has to poll at least every 200 s");
  const { member, data } = join;
  return `&${new URLSearchParams({ join: topic.replace(/^\$members\./, ""), stay: String(stay), ...(member && { member }), ...(data !== undefined && { data: JSON.stringify(data, refuseLossy) }) })}`;
}

/** @type {typeof import("../types/poll.js").poll} */
export function poll(url, topic, on, { every = 5000, last = 20, gap, join, refused = console.error, fetch = globalThis.fetch } = {}) {
  const end = new AbortController();
  const joins = joining(topic, every, join);
  // A list follows each gap in the members, so nothing is missing.
  gap ??= topic.startsWith("$members.") ? () => {} : undefined;
  const first = { topic, from: `last:${last}` };
  /** @type {Record<string, string>} */
  let query = first;
  let failures = 0;
  let begun = false;
  /** When the member's data was first sent. Later polls tell its age, so that they do not override another device's data. @type {number | undefined} */
  let joinedAt;
  let sendsAge = join?.data !== undefined;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;

  /** @param {any} item */
  async function hand({ data_base64: raw, ...item }) {
    try {
      if (item.type === "gap") await (gap ?? console.warn)(item);
      else await on({ ...item, ...(raw !== undefined && { data: Uint8Array.from(atob(raw), (one) => one.charCodeAt(0)) }), backlog: !begun });
    } catch (error) {
      (globalThis.reportError ?? console.error)(error);
    }
  }

  /** How long to wait after a failure. `asked`: what the node wants. */
  function failed(asked = 0) {
    failures += 1;
    return Math.max(Math.min(every * 2 ** failures, join ? Math.max(every, SOON) : LONGEST), asked);
  }

  async function request() {
    const age = sendsAge && joinedAt !== undefined ? `&data_age_ms=${Math.max(Date.now() - joinedAt, 0)}` : "";
    joinedAt ??= Date.now();
    const attempt = new AbortController(), abort = () => attempt.abort(), timeout = setTimeout(abort, TIMEOUT);
    end.signal.addEventListener("abort", abort);
    try {
      const answer = await fetch(`${url.replace(/\/$/, "")}/v1/poll?${new URLSearchParams(query)}${joins}${age}`, { signal: attempt.signal });
      return { answer, body: parse(await answer.text()) };
    } finally {
      clearTimeout(timeout);
      end.signal.removeEventListener("abort", abort);
    }
  }

  /** Asks once, and says how long to wait. */
  async function ask() {
    const { answer, body } = await request();
    const { status, ok } = answer;
    if (ok && body.cursor) {
      for (const item of body.items) if (!end.signal.aborted) await hand(item);
      query = { topic, cursor: body.cursor };
      begun ||= !body.more;
      failures = 0;
      return body.more ? 0 : every;
    }
    if (body.code === "bad_cursor" && query !== first) {
      // Another cluster answers now: its messages are new.
      query = first;
      return every;
    }
    if (body.field === "data_age_ms" && sendsAge) {
      // This node is older than the parameter.
      sendsAge = false;
      return 0;
    }
    if (status >= 400 && status < 500 && ![408, 425, 429].includes(status)) {
      end.abort();
      refused(Object.assign(new Error(body.detail ?? `the answer was ${status}`), { code: body.code ?? `http_${status}`, outcome: /** @type {const} */ ("none"), topic }));
    }
    return failed(Number(answer.headers.get("Retry-After")) * 1000 || 0);
  }

  async function next() {
    timer = undefined;
    const wait = await ask().catch(() => failed());
    // Not all visitors at once.
    if (!end.signal.aborted) timer = setTimeout(next, wait * (0.9 + Math.random() / 5));
  }

  // Timers of hidden pages are slow.
  const shown = () => {
    if (document.hidden || !timer) return;
    clearTimeout(timer);
    next();
  };
  globalThis.document?.addEventListener?.("visibilitychange", shown, { signal: end.signal });
  next();
  return () => {
    clearTimeout(timer);
    end.abort();
  };
}
