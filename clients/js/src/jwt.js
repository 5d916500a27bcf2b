// What the client can tell from a credential without verifying it: whose it is, and how long it lasts.

/** @typedef {{ sub?: string, iat?: number, exp?: number }} Claims The times are in milliseconds. */

/** The credential without surrounding white space, or `undefined` if it cannot be sent in a header. @param {unknown} value */
export function credential(value) {
  return typeof value === "string" && /^[!-~]*$/.test(value.trim()) ? value.trim() : undefined;
}

/** The claims of a JSON Web Token. An API key has none. @param {string} token @returns {Claims} */
export function claimsOf(token) {
  try {
    const bytes = atob(token.split(".")[1].replace(/-/g, "+").replace(/_/g, "/"));
    const { sub, iat, exp } = JSON.parse(decodeURIComponent(bytes.replace(/[^]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`)));
    const time = (/** @type {unknown} */ seconds) => (typeof seconds === "number" ? seconds * 1e3 : undefined);
    return { sub: sub?.toString(), iat: time(iat), exp: time(exp) };
  } catch {
    return {};
  }
}

/**
 * For how many milliseconds a token that was just fetched is valid. The device's clock may be wrong and the token may come
 * from a cache, so the clock counts only where it agrees with the token's lifetime.
 * @param {Claims} claims @param {number} now The device's time.
 * @param {{ claims: Claims, fetched: number }} [previous] The token before.
 */
export function timeLeft({ iat, exp }, now, previous) {
  if (exp === undefined) return Infinity;
  const byClock = exp - now;
  if (iat === undefined) return byClock > 0 ? Math.max(byClock, 5e3) : Infinity;
  // If `iat` keeps pace with the calls, the tokens are issued on demand, whatever the clock says.
  const last = previous?.claims.iat ?? iat;
  const issuedNow = previous && iat > last && Math.abs(iat - last - (now - previous.fetched)) < 2e3;
  // `iat` is rounded down to a second.
  return Math.max(!issuedNow && byClock > 0 && byClock <= exp - iat ? byClock : exp - iat - 1e3, 1e3);
}
