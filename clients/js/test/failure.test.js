// The messages of the library's errors.

import assert from "node:assert/strict";
import { test } from "node:test";
import { failure } from "../src/failure.js";

test("the error for an unknown member names it, also in a copy", () => {
  const error = failure({ code: "invalid_argument", field: "colour", detail: "unknown member" });
  for (const { message } of [error, failure(error, "not_placed")]) assert.equal(message, "invalid_argument: unknown member (colour)");
});
