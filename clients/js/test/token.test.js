// Tokens: what is signed, and what is refused before anything is. That nodes accept them is tested in uses/.

import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import { grant, segment } from "../src/token.js";

const SECRET = "0123456789abcdef0123456789abcdef";
const read = (part) => JSON.parse(Buffer.from(part, "base64url").toString());

test("a token says who, until when and what, and is signed with HS256", async () => {
  const before = Math.floor(Date.now() / 1000);
  const [head, claims, signature] = (await grant(SECRET, 17, { subscribe: ["user.17.>"] }, 60)).split(".");
  assert.deepEqual(read(head), { alg: "HS256", typ: "JWT" });
  const { sub, iat, exp, fanfare } = read(claims);
  assert.deepEqual({ sub, lasts: exp - iat, fanfare }, { sub: "17", lasts: 60, fanfare: { subscribe: ["user.17.>"] } });
  assert.ok(iat >= before && iat <= Date.now() / 1000);
  assert.equal(signature, createHmac("sha256", SECRET).update(`${head}.${claims}`).digest("base64url"));
});

test("without rights a token leaves them to the nodes, and lasts 15 minutes", async () => {
  const { iat, exp, ...claims } = read((await grant(`${SECRET}\n`, "Zoë")).split(".")[1]);
  assert.deepEqual([exp - iat, claims], [900, { sub: "Zoë" }]);
});

test("what nodes would refuse, or all users would share, is refused at once", async () => {
  for (const [args, why] of [
    [[undefined, 1], /secret is missing/],
    [["short", 1], /32 bytes/],
    [[SECRET, undefined], /a user has an id/],
    [[SECRET, ""], /a user has an id/],
    [[SECRET, { id: 1 }], /a user has an id/],
    [[SECRET, "$cli"], /does not begin/],
    [[SECRET, "a\nb"], /control characters/],
    [[SECRET, "ü".repeat(65)], /128 bytes/],
    [[SECRET, 1, { subscribe: "chat.*" }], /`subscribe` is a list/],
    [[SECRET, 1, { subscribe: true }], /`subscribe` is a list/],
    [[SECRET, 1, { subscribe: Array(101).fill("a") }], /up to 100 patterns/],
    [[SECRET, 1, { subscribe: ["user.Jürgen.>"] }], /not a pattern/],
    [[SECRET, 1, { subscribe: ["a.>.b"] }], /not a pattern/],
    [[SECRET, 1, { subscribe: Array(100).fill("a".repeat(200)) }], /nodes accept 16384/],
    [[SECRET, 1, { subcribe: ["a"] }], /not a right/],
    [[SECRET, 1, { admin: ["a"] }], /true or false/],
    [[SECRET, 1, ["chat.*"]], /rights are an object/],
    [[SECRET, "\ud83d"], /not valid Unicode/],
    [[SECRET, 1, {}, 0], /seconds above 0/],
  ]) {
    await assert.rejects(grant(...args), why);
  }
});

test("a list may have 100 patterns, and `admin` is a flag", async () => {
  const rights = { subscribe: Array.from({ length: 100 }, (_, n) => `chat.${n}.*.>`), admin: true };
  assert.deepEqual(read((await grant(SECRET, 1, rights)).split(".")[1]).fanfare, rights);
});

test("a segment is one part of a topic, whatever users call themselves", () => {
  assert.deepEqual(["a.b", "*", ">", "50%", "ü x", 17].map(segment), ["a%2Eb", "%2A", "%3E", "50%25", "%C3%BC%20x", "17"]);
});
