// Assertions that the Pusher and Mercure tests share.

import assert from "node:assert/strict";

/** Asserts that `actual` has the members of `expected`. */
export function assertHas(actual, expected, message = undefined) {
  const picked = Object.fromEntries(Object.keys(expected).map((key) => [key, actual?.[key]]));
  assert.deepEqual(picked, expected, message && `${message}: ${JSON.stringify(actual)}`);
}

/** Asserts that every acked number arrived once and in order. A publish that failed may arrive too, at any place. */
export function assertExact(received, acked) {
  assert.deepEqual(received, [...new Set(received)]);
  assert.deepEqual(received.filter((number) => acked.includes(number)), acked);
}
