// Publishing, selectors and private updates.

import assert from "node:assert/strict";
import { it } from "node:test";
import { range } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { bearer, PATH, post, publish, PUBLISHER, SECRETS, stream, subscribe, typed, V0, V1 } from "./hub.js";

/** A parameter, its selector, topics that match, and topics that do not. */
const SELECTORS = [
  ["topic", "a b+é&{", ["a b+é&{"], ["A b+é&{", "a b"]],
  ["topic", "https://a.example/{id}", ["https://a.example/1", "https://a.example/a%2Fb", "https://a.example/{id}"], ["https://a.example/1/2", "https://aXexample/1"]],
  ["topic", "https://b.example/{+path}", ["https://b.example/1/2?c=d"], ["xhttps://b.example/1"]],
  ["topic", "https://c.example/users/1{?topic}", ["https://c.example/users/1?topic=a%3Ab", "https://c.example/users/1"], ["https://c.example/users/12"]],
  ["topic", "https://d.example{/parts*}{#part}", ["https://d.example/a/b#c"], ["https://d.example.test/a"]],
  ["match", "https://e.example/{id}", ["https://e.example/{id}"], ["https://e.example/1"]],
  ["match_exact", "https://f.example/*", ["https://f.example/*"], ["https://f.example/1"]],
  ["match_urlpattern", "https://g.example/books/:id(\\d+)", ["https://g.example/books/1", "https://G.example/books/2?x"], ["https://g.example/books/a", "https://g.example/Books/1"]],
  ["match_urlpattern", "https://*.h.example/*", ["https://a.h.example/1/2"], ["https://h.example/1", "http://a.h.example/1"]],
  ["match_urlpattern", "/relative/:id", ["/relative/1"], ["https://i.example/relative/1"]],
  // A backtracking matcher would never finish these.
  ["topic", `slow:${range(1, 12).map((n) => `{v${n}}a`).join("")}b`, [`slow:${"a".repeat(12)}b`], [`slow:${"a".repeat(200)}`]],
  ["match_urlpattern", "https://j.example/((?:a+)+b)", ["https://j.example/ab"], [`https://j.example/${"a".repeat(200)}`]],
];

export function updates({ nodes, edge }) {
  const [n1, n2] = nodes;

  for (const version of [V0, V1]) {
    it(`${version.name}: delivers from every node to every node, starting at the head`, async (t) => {
      const topic = `news ${version.name}`;
      await publish(n1, { topic, data: "too early" });
      const readers = await Promise.all(nodes.map((node) => subscribe(t, node, { [version.exact]: topic, unknown: 1 })));
      for (const node of nodes) {
        const { status, headers, text } = await post(node, { topic, data: node.name, unknown: 1 }, bearer(version.token("publish", [topic])));
        assert.match(`${status} ${headers["content-type"]} ${text}`, /^200 text\/plain; charset=utf-8 #\d+-\d+$/);
        for (const reader of readers) assertHas(await reader.next(typed("message")), { id: text, data: node.name });
      }
    });

    it(`${version.name}: delivers and replays a private update only if the token matches one of its topics`, async (t) => {
      const [topic, users] = ["book", "users"].map((path) => `https://private.example/${version.name}/${path}`);
      const cases = [
        [undefined, []],
        [version.token("subscribe", ["other"]), []],
        [version.token("publish", ["*"], { key: SECRETS.subscribe }), []],
        [version.token("subscribe", [`${users}/anna`]), ["anna"]],
        [version.token("subscribe", [`${users}/{id}`]), ["anna", "ben"]],
        [version.token("subscribe", [topic]), ["anna", "ben", "staff"]],
        [version.token("subscribe", ["*"]), ["anna", "ben", "staff"]],
      ];
      const open = (node, params) => Promise.all(cases.map(([token]) => subscribe(t, node, params, token)));
      const live = await open(edge, { topic });
      await publish(n1, { topic: [topic, `${users}/anna`], data: "anna", private: "on" });
      await publish(n1, { topic: [`${users}/ben`, topic], data: "ben", private: "" });
      await publish(n1, { topic, data: "staff", private: "false" });
      await publish(n1, { topic: `${users}/anna`, data: "not selected", private: "on" });
      await publish(n1, { topic, data: "public" });
      for (const readers of [live, await open(n2, { match: topic, last_event_id: (await live[0].next(typed("$cursor"))).id })]) {
        assert.deepEqual(await Promise.all(readers.map((reader) => reader.through("public"))), cases.map(([, seen]) => [...seen, "public"]));
      }
    });
  }

  for (const [parameter, selector, matching, others] of SELECTORS) {
    it(`selects with ${parameter}=${selector}`, async (t) => {
      const reader = await subscribe(t, edge, { [parameter]: selector });
      for (const topic of [...others, ...matching]) await publish(n1, { topic, data: topic });
      assert.deepEqual(await reader.through(matching.at(-1)), matching);
    });
  }

  it("delivers an update once, however many selectors and topics match", async (t) => {
    const topic = ["https://once.example/1", "https://once.example/2"];
    const mixed = { topic: [...topic, "https://once.example/{id}"], match: topic, match_urlpattern: "https://once.example/*" };
    const readers = await Promise.all([mixed, { topic: "*" }, { match: "*" }, { match_urlpattern: "*" }].map((params) => subscribe(t, n2, params)));
    for (const data of ["once 1", "once 2"]) await publish(n1, { topic, data });
    for (const reader of readers) assert.deepEqual((await reader.through("once 2")).filter((data) => data.startsWith("once")), ["once 1", "once 2"]);
  });

  it("passes on data, id, type and retry", async (t) => {
    const topic = "fields";
    const reader = await stream(t, edge, { topic });
    for (const data of ["", " é😀 ", '{ "a": 1.0 }', "a\rb\nc\r\nd\n", "\n\nevent: forged\rid: 1", '"'.repeat(60_000)]) {
      const id = await publish(n1, { topic, data });
      assertHas(await reader.next(typed("message")), { id, data: data.replace(/\r\n?/g, "\n") });
    }
    const id = `urn:é ${"x".repeat(300)}`;
    assert.equal(await publish(n1, { topic, id, type: "order paid", retry: 1234 }), id);
    assertHas(await reader.next(typed("order paid")), { id, data: "" });
    assert.equal(reader.retry, 1234);
  });

  it("stores a repeated request once if it has an Idempotency-Key, and otherwise each time", async (t) => {
    const topic = "repeated";
    const reader = await subscribe(t, n2, { topic });
    for (const node of [n1, edge]) await publish(node, { topic, id: "same", data: "a" }, PUBLISHER, "first");
    for (const fields of [{ id: "same", data: "b" }, { data: "c" }]) {
      for (const node of [n1, edge]) await publish(node, { topic, ...fields });
    }
    await publish(n1, { topic, data: "end" });
    assert.deepEqual(await reader.through("end"), ["a", "b", "b", "c", "c", "end"]);
    assert.deepEqual(await (await subscribe(t, edge, { topic, lastEventID: "same" })).through("end"), ["b", "b", "c", "c", "end"]);
  });

  it("refuses a malformed update with 400, and an oversized one with 413", async () => {
    const bad = { topic: [[]], id: ["a\nb", "a\0", "#1-1", "earliest"], type: ["a\rb", "mercure", "$gap"], retry: ["soon", "-1", "+1", "1.5"] };
    for (const [field, values] of Object.entries(bad)) {
      for (const value of values) assertHas(await post(n1, { topic: "refused", [field]: value }), { status: 400 }, `${field}=${value}`);
    }
    assertHas(await post(n1, { topic: "refused", data: "x".repeat(65_537) }), { status: 413 });
    assertHas(await post(n1, { topic: range(1, 10).map((n) => `${n}`.repeat(200)), data: "x".repeat(65_000) }), { status: 413 });
  });

  it("refuses to publish to the hub's own topics", async () => {
    const modern = bearer(V1.token("publish", ["*"]));
    for (const reserved of [PATH, `${PATH}/subscriptions/a/b`, `https://any.example${PATH}/x`, "/.well-known/%6Dercure/x", `/a/..${PATH}/x`]) {
      assertHas(await post(n1, { topic: ["refused", reserved] }), { status: 403 }, reserved);
      assertHas(await post(n1, { topic: ["refused", reserved] }, modern), { status: 400 }, reserved);
    }
    assertHas(await post(n1, { topic: "*" }, modern), { status: 400 });
  });

  it("accepts 100 selectors, and refuses more, none or bad ones with 400", async (t) => {
    const topic = range(1, 100).map((n) => `many-${n}`);
    for (const params of [{}, { topic, match: "x" }, { topic: "x", match_regexp: "x" }, { topic: "x", Match: "x" }, { match_urlpattern: "/(" }, { match: "a\nb" }]) {
      assert.equal((await stream(t, n1, params)).status, 400, JSON.stringify(params));
    }
    const reader = await subscribe(t, n1, { topic });
    await publish(n2, { topic: "many-100", data: "last" });
    assert.deepEqual(await reader.through("last"), ["last"]);
  });
}
