// When and where to connect again: back-off, the next address, new credentials, or giving up (docs/protocol.md,
// section 11, rule 1). Time and chance are arguments; times are in milliseconds.

/**
 * Why a connection or request ended: what a node or proxy said, with the status of HTTP or the close code. The code is
 * `unreachable` if nothing was sent, and missing if it was cut without a word.
 * @typedef {{ code?: string, advice?: string, outcome?: string, status?: number, retry_after_ms?: number, detail?: string,
 *   field?: string, topic?: string, head?: string }} End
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
  : /^(4(?!08|25|29)..|100[02378-9]|1010|4[6-9]..)$/.test(status) ? "give_up"
  : /^45..$/.test(status) ? "reauthenticate"
  : /^41..$/.test(status) ? "reroute" : "";

/** Whether a refusal ends a request: a new token helps once. @param {{ renewed?: boolean }} request @param {string} what */
export const isFinal = (request, what) => what === "give_up" || (what === "reauthenticate" && (request.renewed || !(request.renewed = true)));

/** How a client that knows so many addresses fares. @param {number} addresses */
export function newCourse(addresses) {
  let tries = 0, unreached = 0;
  /** What was followed: some advice helps only once. */
  const followed = new Set();
  /** @type {number | undefined} */
  let since;
  return {
    /** The node has answered: from now on the session is good. @param {number} now */
    good(now) {
      since ??= now;
    },
    /**
     * An attempt or a session ended. When and where to connect next; `undefined`: tell the application.
     * @param {End} end @param {number} now @param {number} chance
     */
    end(end, now, chance) {
      if (since && now - since >= 30e3) {
        tries = unreached = 0;
        followed.clear();
      }
      since = undefined;
      const gone = end.code === "unreachable", lost = gone || !end.code, what = lost ? "" : advice(end);
      const renew = what === "reauthenticate", reroute = what === "reroute", again = followed.has(what);
      if (what === "give_up" || (renew && again)) return undefined;
      followed.add(what);
      unreached = gone ? (unreached + 1) % addresses : 0;
      // Another address may be alive: whoever waited longer after each would hardly find it.
      const after = unreached || (reroute && !again) ? 0 : backOff(tries++, chance) + asked(end);
      return { after, elsewhere: lost || reroute, renew };
    },
  };
}
