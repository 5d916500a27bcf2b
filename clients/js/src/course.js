// When and where to connect again: back-off, the next address, new credentials, or giving up (docs/protocol.md,
// section 11, rule 1). Time and chance are arguments; times are in milliseconds.

/**
 * Why a connection or request ended: what a node or proxy said, with the status of HTTP or the close code. The code is
 * `unreachable` if nothing was sent, and missing if it was cut without a word. `cause` is the platform's error, and
 * `local` means that this machine has no network. `moved`: a shared connection asks for another one at once.
 * `unsent`: the messages in flight never left.
 * @typedef {{ code?: string, advice?: string, outcome?: string, status?: number, retry_after_ms?: number, detail?: string,
 *   field?: string, topic?: string, head?: string, cause?: unknown, local?: boolean, moved?: boolean,
 *   unsent?: boolean }} End
 */

/** A random time below min(30 s, 0.5 s × 2^tries). @param {number} tries @param {number} chance An integer. */
export const backOff = (tries, chance) => chance % (Math.min(30e3, 500 * 2 ** tries) + 1);

/** What a node asks to wait; nobody waits for more than five minutes. @param {End | undefined} end */
export const asked = (end) => Math.min(Math.max(end?.retry_after_ms || 0, 0), 300e3);

/**
 * What to do: as the node says, else by the status or close code. Every advice to try again begins with `re`.
 * @param {any} end An `End`. @returns {string}
 */
export const advice = ({ advice: said, status }) =>
  /^(give_up|re)/.test(said) ? said
  : /^(4(?!08|14|25|29|31)..|100[02378-9]|1010|4[6-9]..)$/.test(status) ? "give_up"
  : /^45..$/.test(status) ? "reauthenticate"
  : /^41..$/.test(status) ? "reroute" : "";

/** Whether a new token may fix it. The wait for that token replaces the back-off. @param {End} end */
export const needsToken = (end) => end.code === "forbidden" || advice(end) === "reauthenticate";

/** Whether a proxy, and not a node, refused a request for good. @param {End} end */
export const blockedByProxy = (end) => !end.advice && /^4..$/.test(String(end.status)) && advice(end) === "give_up";

/** How a client that knows so many addresses fares. @param {number} addresses */
export function newCourse(addresses) {
  let tries = 0, unreached = 0, rerouted = false;
  /** @type {number | undefined} */
  let since;
  /** Forgets the back-off. */
  const reset = () => {
    tries = unreached = 0;
    rerouted = false;
  };
  return {
    reset,
    /** The node has answered: from now on the session is good. @param {number} now */
    good(now) {
      since ??= now;
    },
    /**
     * An attempt or a session ended. When and where to connect next; `undefined`: tell the application.
     * @param {End} end @param {number} now @param {number} chance
     */
    end(end, now, chance) {
      if (since && now - since >= 30e3) reset();
      since = undefined;
      const gone = end.code === "unreachable", lost = gone || !end.code, what = lost ? "" : advice(end);
      if (what === "give_up") return undefined;
      // credentials.js paces the new tokens, and decides when to give up on them.
      if (what === "reauthenticate") return { after: backOff(0, chance) + asked(end), elsewhere: false, renew: true };
      const reroute = what === "reroute", first = reroute && !rerouted;
      rerouted ||= reroute;
      unreached = gone ? (unreached + 1) % addresses : 0;
      // Another address may be alive, so all are tried before the wait. Attempts without a network load no node.
      const after = unreached || first ? 0 : end.local ? 500 + backOff(0, chance) : backOff(tries++, chance) + asked(end);
      return { after, elsewhere: lost || reroute, renew: false };
    },
  };
}
