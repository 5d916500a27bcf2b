// What lists and changes are folded into, and who is said to have come or gone.

import assert from "node:assert/strict";
import { test } from "node:test";
import { foldMembers } from "../src/presence.js";

const people = (ids) => [...ids].map((id) => ({ id }));
const names = (members) => members.map(({ id }) => id).join("");

/** Functions that fold a list or a change, and give what was shown, in short. */
function reader() {
  let last;
  const fold = foldMembers((here) => (last = here));
  const take = (event) => (data, backlog = false) => {
    last = undefined;
    fold({ event, data, backlog });
    if (!last) return undefined;
    const { members, count, joined, updated, left, settling, partial } = last;
    const news = [["+", joined], ["~", updated], ["-", left]].filter(([, some]) => some.length).map(([sign, some]) => sign + names(some));
    return [names(members), count, ...news, settling && "settling", partial && "partial"].filter((word) => word !== false).join(" ");
  };
  return { list: take("$members"), change: take("$change"), other: take("$later"), last: () => last };
}

test("the first list and the backlog announce nobody, and later changes do", () => {
  const { list, change, last } = reader();
  assert.equal(list({ count: 2, guests: 0, members: people("ab") }, true), "ab 2");
  assert.equal(change({ count: 2, guests: 0, joined: [{ id: "c", data: 1 }], left: ["a"] }, true), "bc 2");
  assert.equal(change({ count: 2, guests: 0, joined: people("d"), updated: [{ id: "b", data: 1 }], left: ["c"] }), "bd 2 +d ~b -c");
  assert.deepEqual(last().left, [{ id: "c", data: 1 }]);
  assert.equal(change({ count: 3, guests: 1 }), "bd 3");
  assert.equal(last().guests, 1);
  assert.equal(reader().list({ count: 1, guests: 0, members: people("a") }), "a 1");
});

test("a list that says nothing new is not shown, and one after a gap is told as a change", () => {
  const { list, other, last } = reader();
  list({ count: 3, guests: 0, members: people("abc") });
  const [anna] = last().members;
  assert.equal(list({ count: 3, guests: 0, members: people("cba") }), undefined);
  assert.equal(other({ left: ["a"] }), undefined);
  assert.equal(list({ count: 3, guests: 0, members: [{ id: "d" }, { id: "b", data: 1 }, { id: "a" }] }), "abd 3 +d ~b -c");
  assert.equal(last().members[0], anna);
});

test("while it is settling nobody goes and the count stands; who has not come back leaves at its end", () => {
  const { list, change, last } = reader();
  list({ count: 4, guests: 1, members: people("abc") });
  assert.equal(list({ settling: true, members: people("a") }), "abc 4 settling");
  assert.equal(last().guests, 1);
  assert.equal(change({ settling: true, updated: people("b") }), undefined);
  assert.equal(change({ settling: true, updated: people("d") }), "abcd 4 +d settling");
  assert.equal(list({ count: 3, guests: 0, members: people("abd") }), "abd 3 -c");
});

test("who begins while it is settling does not take those who come back for new", () => {
  const { list, change } = reader();
  assert.equal(list({ settling: true, members: people("a") }), "a 1 settling");
  assert.equal(change({ settling: true, updated: people("b") }), "ab 2 settling");
  assert.equal(list({ count: 3, guests: 0, members: people("abc") }), "abc 3");
  assert.equal(change({ count: 4, guests: 0, joined: people("d") }), "abcd 4 +d");
});

test("a sample announces nobody: when it begins, changes, settles or ends", () => {
  const { list, change } = reader();
  list({ count: 3, guests: 0, members: people("abc") });
  assert.equal(list({ count: 1001, guests: 0, partial: true, members: people("ad") }), "ad 1001 partial");
  assert.equal(change({ count: 1002, guests: 0, partial: true, joined: people("e"), left: ["a"] }), "de 1002 partial");
  assert.equal(list({ settling: true, members: people("f") }), "def 1002 settling partial");
  assert.equal(list({ count: 2, guests: 0, members: people("bd") }), "db 2");
  assert.equal(change({ count: 1, guests: 0, left: ["b"] }), "d 1 -b");
});

test("a change without a list before it is nothing to show", () => {
  assert.equal(reader().change({ count: 9, guests: 0, joined: people("a") }), undefined);
});
