// Manages the client's token: when the token function is called, which errors a new token may fix, and when to give up. At each
// turn, requests check whether they may be sent (`allows`). A negative result triggers the next call.

import { advice, backOff, needsToken } from "./course.js";
import { failure, guard } from "./failure.js";
import { claimsOf, credential, timeLeft } from "./jwt.js";
import { isPattern } from "./progress.js";
import { randomInt, clock } from "./wake.js";

/**
 * @typedef {import("./course.js").End} End @typedef {import("../types/index.js").Failure} Failure
 * @typedef {ReturnType<typeof newTokens>} Tokens
 *
 * A call of the token function, and the topics that were passed to it.
 * @typedef {{ number: number, began: number, named: Set<string> }} Call
 *
 * The result of a call; its text is empty for an anonymous client. `stale` means that a refusal of this token does not indicate a
 * faulty issuer, and `final` that it was refused and another one is not worth trying. `logouts` is the number of logouts before it.
 * @typedef {{ text: string, call: Call, logouts: number, claims: import("./jwt.js").Claims,
 *   fetched: number, expires: number, renewAt: number, accepted?: boolean, stale?: boolean, refused?: boolean, final?: boolean }} Token
 *
 * A request's need for permission on a topic. `after` is the number of calls when the request began, `denied` means that a token
 * did not allow it, and `lasting` that it is a subscription or a join.
 * @typedef {{ topic: string, after: number, lasting?: boolean, denied?: boolean }} Access
 */

const CALL_TIMEOUT = 15e3;
/** The minimum interval between calls caused by refusals, and the maximum backoff. */
const MIN_CALL_INTERVAL = 1e3, MAX_BACKOFF = 5e3;
/** The number of consecutive refused new tokens that ends the client, and how many milliseconds a token counts as new. */
const MAX_STRIKES = 3, NEW_TOKEN_AGE = 10e3;
/** The maximum number of topics from publishes and pages that are passed to a call. */
const MAX_NAMED = 100;

/** Returns the topic for which a token must have a grant. @param {string} topic */
const granted = (topic) => String(topic).replace(/^\$members\./, "");

/**
 * Only valid topics are passed on: an invalid name could make a whole token invalid, and a pattern would request too much.
 * @param {string} name
 */
const isTopic = (name) => /^[!-~]{1,255}$/.test(name) && !/[*>]|^\.|\.\.|\.$/.test(name);

/** Sets when a token expires and when it is renewed. @param {Token} token @param {number} left */
export function expiresIn(token, left) {
  token.expires = clock() + left;
  token.renewAt = clock() + Math.max(left * (0.75 + Math.random() / 10), MIN_CALL_INTERVAL);
}

/**
 * @param {import("../types/index.js").Options["token"]} source
 * @param {import("./scheduler.js").Scheduler} scheduler
 * @param {{ held(): string[], waiting(): string[], onLogin(): void, onLogout(): void, onEnd(why: Failure): void }} client
 *   `held` returns the topics of subscriptions and joins, and `waiting` those of other requests.
 */
export function newTokens(source, { due, soon }, client) {
  const fixed = typeof source !== "function";
  /** The topics of refused requests, newest last. @type {Set<string>} */
  const refusedTopics = new Set();
  /** The refused topics of hooks, which wait for a token other than `text`. @type {Set<{ topic: string, text?: string, retry(): void }>} */
  const parked = new Set();
  /** @type {Token | undefined} */
  let current;
  /** @type {Call | undefined} */
  let pending;
  /** Why there is no usable token. @type {Failure | undefined} */
  let problem;
  /** The `sub` of the last token since the login. @type {string | undefined} */
  let user;
  /** @type {string | undefined} */
  let refusedText;
  /** How often a user has logged out or changed. What was received at a lower count must not reach the application unchecked. */
  let logouts = 0;
  let calls = 0, notBefore = 0, failures = 0, refusals = 0, repeats = 0, strikes = 0, nextStrike = 0, lastForDenial = -Infinity;
  /** `retrying` is set while hooks resubscribe because of the current token, so that a refusal causes no further call. */
  let required = false, denied = false, retrying = false, ended = false;

  if (typeof source === "string") {
    const text = credential(source);
    if (text === undefined) throw failure({ code: "invalid_argument", field: "token", detail: "a token has only printable ASCII characters, and no spaces" });
    install(text, { number: 0, began: 0, named: new Set() });
  }

  /** @param {Call} call @param {End} end */
  function fail(call, end) {
    if (pending !== call) return;
    pending = undefined;
    problem = failure({ code: "token_failed", ...end });
    // A call that timed out needs no further delay.
    notBefore = Math.min(clock() + Math.min(100 + backOff(failures++, randomInt()), MAX_BACKOFF), call.began + CALL_TIMEOUT);
  }

  async function fetchToken() {
    const why = !current ? "first" : current.refused || denied ? "refused" : "expiring";
    const others = [...new Set([...[...refusedTopics].reverse(), ...client.waiting().map(granted)])].slice(0, MAX_NAMED);
    const named = new Set([...[...client.held(), ...[...parked].map(({ topic }) => topic)].map(granted), ...others]);
    const call = (pending = { number: ++calls, began: clock(), named });
    const patterns = [...named].filter(isPattern);
    if (denied) lastForDenial = call.began;
    try {
      deliver(await (typeof source === "function" ? source(why, { topics: [...named].filter(isTopic), ...(patterns.length && { patterns }) }) : source), call);
    } catch (cause) {
      fail(call, { cause });
    }
    soon();
  }

  /** Ends the client because its user is gone. @param {"signed_out" | "user_changed"} code */
  function endUser(code) {
    logouts++;
    client.onEnd(failure({ code }));
  }

  /** Handles the result of a call, even of one that was abandoned. @param {unknown} result @param {Call} call */
  function deliver(result, call) {
    if (ended || (current && current.call.number > call.number)) return;
    if (result === null || result === undefined) return endUser("signed_out");
    const text = credential(result);
    if (text === undefined) return fail(call, { detail: "the token function must return a string of printable ASCII characters without spaces" });
    if (pending === call) pending = undefined;
    if (problem?.code === "token_failed") problem = undefined;
    failures = 0;
    install(text, call);
  }

  /** @param {string} text @param {Call} call */
  function install(text, call) {
    const previous = current, claims = claimsOf(text), now = clock(), same = previous?.text === text;
    if (user !== undefined && claims.sub !== undefined && claims.sub !== user) return endUser("user_changed");
    user = text ? claims.sub ?? user : undefined;
    if (previous?.text && !text) logouts++;
    current = { text, call, logouts, claims, fetched: now, expires: Infinity, renewAt: Infinity, stale: same };
    if (!fixed) expiresIn(current, same && previous.expires > now ? previous.expires - now : timeLeft(claims, now, previous));
    if (!previous || Boolean(previous.text) === Boolean(text)) return;
    if (text) return client.onLogin();
    refusedTopics.clear();
    retrying = true;
    client.onLogout();
    retrying = false;
  }

  /** Returns the token to use now. If there is none, one is fetched. */
  function get() {
    if (current && !current.refused && !due(current.expires)) return current;
    required = true;
    return undefined;
  }

  /**
   * Returns whether the application had the opportunity to grant the topic in this token.
   * @param {Access} access @param {Token | undefined} token
   */
  const covers = ({ topic, after }, token) => token && token.text === current?.text && token.call.number > after && token.call.named.has(topic);

  /** Records that a node has refused the token itself. Returns whether to give up. @param {Token} token @param {End} end */
  function refuse(token, end) {
    if (fixed) return true;
    if (token.refused) return Boolean(token.final);
    token.refused = true;
    if (token !== current) return false;
    const now = clock(), repeated = token.text === refusedText;
    if (!repeated) repeats = 0;
    const pause = repeated ? Math.min(MIN_CALL_INTERVAL * 2 ** repeats++, MAX_BACKOFF) : refusals++ ? MIN_CALL_INTERVAL : 0;
    notBefore = Math.max(now + pause, token.accepted ? token.call.began + MIN_CALL_INTERVAL : 0);
    refusedText = token.text;
    problem = failure(end);
    // A short-lived token may expire while a slow node holds the request.
    const { iat = -Infinity, exp = Infinity } = token.claims, newFor = Math.min(NEW_TOKEN_AGE, Math.max((exp - iat) / 2, MIN_CALL_INTERVAL));
    const isNew = token.text && !repeated && !token.accepted && !token.stale && now - token.fetched < newFor;
    // A revocation covers all tokens issued in the same second, so those that `retry()` fetched during the pause do not count.
    if (isNew && token.call.began >= nextStrike) {
      nextStrike = notBefore;
      token.final = ++strikes >= MAX_STRIKES;
    }
    return Boolean(token.final);
  }

  /** Returns the number of calls that are too old for a request that begins now. */
  const mark = () => (retrying && current ? current.call.number - 1 : calls);

  return {
    get,
    refuse,
    mark,
    fixed,
    problem: () => problem,
    logouts: () => logouts,
    user: () => current?.text && current.claims.sub,

    /** Creates the `Access` of a request that begins now. @param {string} topic @param {boolean} [lasting] @returns {Access} */
    access: (topic, lasting) => ({ topic: granted(topic), after: mark(), lasting }),

    /** Returns the token to use now, if it is from a call after the mark. Otherwise one is fetched. @param {number} after */
    newerThan(after) {
      required ||= !current || current.call.number <= after;
      return current && current.call.number > after ? get() : undefined;
    },

    /**
     * Returns whether a request may be sent with this token. If it needs a newer one, that is fetched.
     * @param {Access} access @param {Token} token
     */
    allows(access, token) {
      if (token.refused) return false;
      if (!access.denied || covers(access, token)) return true;
      if (covers(access, current)) return false;
      denied = true;
      if (!access.lasting) {
        refusedTopics.delete(access.topic);
        refusedTopics.add(access.topic);
        if (refusedTopics.size > MAX_NAMED) refusedTopics.delete([...refusedTopics][0]);
      }
      return false;
    },

    /**
     * Returns whether an error is permanent for a request that was sent with this token.
     * @param {Access} access @param {Token} token @param {End} end
     */
    isFinal(access, token, end) {
      const what = advice(end);
      if (what === "reauthenticate" && token.text) return refuse(token, end);
      if (!needsToken(end)) return what === "give_up";
      access.denied = true;
      return fixed || Boolean(covers(access, token));
    },

    /**
     * Returns why a request timed out if it was waiting for a token, and otherwise its last error.
     * @param {End} [last] @returns {End | undefined}
     */
    explain(last) {
      const unusable = !current || current.refused || current.expires <= clock();
      if (!(last ? needsToken(last) : unusable)) return last;
      if (problem || pending) return problem ?? { code: "token_failed", detail: "the token function did not return in time" };
      // The refusal was not permanent, but its code would suggest that it was.
      return last && { code: "unreachable", detail: "it could not be repeated with a new token in time", cause: failure(last) };
    },

    /** Records that a node has accepted the token. @param {Token} token */
    accept(token) {
      if (token.accepted || token.refused) return;
      token.accepted = true;
      strikes = refusals = nextStrike = 0;
      if (problem?.code !== "token_failed") problem = undefined;
    },

    /** Abandons a pending call and resets the backoff, so that the next call starts immediately. */
    resetBackoff() {
      pending = undefined;
      notBefore = failures = 0;
    },

    /** @param {string} topic @param {() => void} retry */
    onNewToken(topic, retry) {
      const entry = { topic, retry, text: current?.text };
      parked.add(entry);
      return () => void parked.delete(entry);
    },

    /** Calls the token function if anything in this turn needed a token. @param {boolean} connected */
    reconcile(connected) {
      const urgent = required || (connected && current && due(current.renewAt));
      if (pending && due(pending.began + CALL_TIMEOUT)) fail(pending, { detail: "the token function did not return within 15 s" });
      if (!urgent && !denied && !pending && problem?.code === "token_failed") problem = undefined;
      if (!ended && !pending && (urgent || (denied && due(lastForDenial + MIN_CALL_INTERVAL))) && due(notBefore)) {
        fetchToken();
        due(clock() + CALL_TIMEOUT);
      }
      required = denied = false;
      retrying = true;
      for (const entry of [...parked]) if (current && entry.text !== current.text && parked.delete(entry)) guard(entry.retry);
      retrying = false;
    },

    /** Stops fetching tokens. After an error, the current token must not be used any more. @param {Failure} [why] */
    end(why) {
      ended = true;
      parked.clear();
      if (why) current = undefined;
    },
  };
}
