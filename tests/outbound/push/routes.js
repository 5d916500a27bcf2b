// Registrations, receipts and revocations over HTTP, with every refusal.

import assert from "node:assert/strict";
import { test } from "node:test";
import { BACKEND, range, token, until } from "../support.js";
import { ORIGIN, receives, titles, userToken } from "./shop.js";

export function routeTests({ web, cluster, post, register, registered, notify, pushAfter, revoke, traced }) {
  test("every node lists the providers, and lets the shop's pages call the routes", async () => {
    for (const { url } of cluster.nodes) assert.deepEqual(await (await fetch(`${url}/v1/push`)).json(), { web: { key: web.key } });
    for (const route of ["push", "push/device", "push/seen"]) {
      const { headers } = await fetch(`${cluster.edge.url}/v1/${route}`, { method: "OPTIONS", headers: { origin: ORIGIN } });
      assert.equal(headers.get("access-control-allow-origin"), ORIGIN);
    }
  });

  test("a refused registration names its cause and changes nothing", async () => {
    const { address } = await register("refused", ["now.kept"]);
    const { endpoint, keys } = address.web, valid = { topics: ["now.other"], ...address }, user = userToken("refused");
    const changed = (members) => ({ ...valid, web: { endpoint, keys, ...members } });
    const [apiKey] = /ffk_[\w-]+/.exec(await cluster.cli("token", "key", "create", "backend", "--subscribe", ">"));
    for (const [code, cause, body, credential = user, headers] of [
      ["unauthenticated", /`sub`/, valid, null],
      ["unauthenticated", /`sub`|API key/, valid, apiKey],
      ["token_expired", /expired/, valid, token("refused", { subscribe: [">"] }, -600)],
      ["forbidden", /`private`.*subscribe/, { ...valid, topics: ["plain", "private"] }],
      ["forbidden", /subscribe/, valid, token("refused", { history: [">"] })],
      ["origin_not_allowed", /origin/i, valid, user, { origin: "https://other.example" }],
      ["invalid_argument", /Origin/, valid, user, { origin: null }],
      ["invalid_topic", /patterns/, { ...valid, topics: ["now.*"] }],
      ["limit_exceeded", /100 topics/, { ...valid, topics: range(0, 100).map((n) => `now.${n}`) }],
      ["payload_too_large", /./, changed({ padding: "x".repeat(66_000) })],
      ...[
        [/--push-after/, { ...valid, topics: ["now.other", "plain"] }],
        [/JSON object/, "topics=now.other"],
        [/list of topic names/, address],
        [/list of topic names/, { ...valid, topics: "now.other" }],
        [/unknown field `topic`/, { ...valid, topic: "now.other" }],
        [/exactly one/, { topics: [] }],
        [/exactly one/, { ...valid, fcm: { token: "a" } }],
        [/`token` or `fid`/, { topics: [], fcm: { token: "a", fid: "b" } }],
        [/push\.fcm/, { topics: valid.topics, fcm: { token: "a" } }],
        [/push\.apns/, { topics: valid.topics, apns: { token: "ab" } }],
        [/web\.endpoint/, { ...valid, web: endpoint }],
        [/https/, changed({ endpoint: endpoint.replace("https", "http") })],
        [/user name/, changed({ endpoint: endpoint.replace("//", "//user@") })],
        [/push\.web\.hosts/, changed({ endpoint: endpoint.replace(web.host, cluster.edge.host) })],
        [/2048/, changed({ endpoint: endpoint + "x".repeat(2048) })],
        [/16 bytes/, changed({ keys: { ...keys, auth: "AAAA" } })],
        [/65 bytes/, changed({ keys: { ...keys, p256dh: "?" } })],
        [/p256dh/, changed({ keys: { ...keys, p256dh: Buffer.alloc(65, 4).toString("base64url") } })],
      ].map((row) => ["invalid_argument", ...row]),
    ]) {
      const response = await post("push/device", credential, body, headers);
      assert.equal(response.code, code, `${cause}: ${response.detail}`);
      assert.match(response.detail, cause);
    }
    assert.deepEqual(await registered("refused"), [["now.kept"]]);
    assert.equal((await traced("refused", "refused", "forbidden")).topic, "private");
  });

  test("a receipt needs a user, a pushed topic and a position", async () => {
    for (const [code, changes, credential = userToken("reader")] of [
      [undefined, {}],
      ["unauthenticated", {}, null],
      ["forbidden", { topic: "private" }],
      ["invalid_topic", { topic: "now..a" }],
      ["invalid_argument", { topic: "plain" }],
      ["invalid_argument", { position: 7 }],
      ["invalid_argument", { position: "latest" }],
    ]) assert.equal((await post("push/seen", credential, { topic: "now.empty", position: "1-1", ...changes })).code, code);
  });

  test("a registration may have a byte order mark, repeated topics and standard base64", async () => {
    const device = web.device(), { endpoint, keys } = device.address.web;
    const [p256dh, auth] = [keys.p256dh, keys.auth].map((key) => Buffer.from(key, "base64url").toString("base64"));
    const body = { topics: ["now.odd", "now.odd"], web: { endpoint, expirationTime: null, keys: { p256dh, auth } }, fcm: null };
    assert.deepEqual((await post("push/device", userToken("odd"), `\ufeff${JSON.stringify(body)}\r\n`)).topics, ["now.odd"]);
    await notify("now.odd", "Grüße 👋");
    await receives(device, "Grüße 👋");
  });

  test("a registration replaces the owner and the topics in every shard", async () => {
    const topics = range(1, 100).map((n) => `now.first.${n}`).sort();
    const device = await register("first", topics, undefined, cluster.nodes[0]), { id } = device;
    assert.deepEqual(await registered("first"), [topics]);
    await register("second", ["now.second"], device, cluster.nodes[1]);
    assert.deepEqual([device.id, await registered("first"), await registered("second")], [id, [], [["now.second"]]]);
    await register("second", [], device);
    assert.deepEqual(await registered("second"), []);
    assert.equal((await traced("second", "device", "registered")).detail, `device ${id} follows now.second`);
    await traced("second", "device", "removed");
  });

  test("a takeover appears once in the old owner's trace, without the new owner", async () => {
    const topics = range(1, 20).map((n) => `now.sold.${n}`);
    for (const [seller, kept] of [["seller", topics], ["donor", ["now.bought"]]]) {
      const device = await register(seller, ["now.sold"]);
      await register(seller, topics, device);
      await register("buyer", kept, device, cluster.nodes[1]);
      await traced(seller, "device", "removed");
      const { events } = await until("the trace of all nodes", async () =>
        (await cluster.edge.call("trace", { subject: seller })).find(({ unresponsive }) => unresponsive.length === 0));
      assert.deepEqual(events.filter(({ code }) => code === "removed").map(({ detail }) => detail), [`device ${device.id} was registered by another user`]);
      assert.doesNotMatch(JSON.stringify(events), /buyer/);
    }
  });

  test("of two overlapping registrations, one wins in every shard", async () => {
    const topics = range(1, 100).map((n) => `now.contested.${n}`).sort(), users = ["left", "right"], device = web.device();
    for (const round of range(1, 10)) {
      await Promise.all(users.map((user, at) => register(user, topics, device, cluster.nodes[(round + at) % 3])));
      assert.deepEqual((await Promise.all(users.map(registered))).flat(), [topics]);
    }
  });

  test("a registration that overlaps a logout keeps all of its topics or none", async () => {
    const topics = range(1, 100).map((n) => `now.torn.${n}`).sort(), device = web.device();
    for (const round of range(1, 10)) {
      await Promise.all([topics, []].map((list, at) => register("torn", list, device, cluster.nodes[(round + at) % 3])));
      const devices = await registered("torn");
      assert.deepEqual(devices, devices.length ? [topics] : []);
    }
  });

  test("the rule refuses an invalid notification until it is turned off", async () => {
    const body = { notification: { title: "Hi", url: "//other.example" } };
    const publish = () => post("publish?topic=now.off", BACKEND, body, { "content-type": "application/json" });
    assert.equal((await publish()).code, "invalid_payload");
    await pushAfter("now.off", "off");
    assert.equal((await publish()).status, 200);
    assert.equal((await post("push/device", userToken("off"), { topics: ["now.off"], ...web.device().address })).code, "invalid_argument");
  });

  test("a revocation removes the named registrations, or all of them", async () => {
    const topics = ["now.club.1", "now.club.2", "now.home", "now.team"], old = userToken("leaver");
    const [device, other] = [await register("leaver", topics), await register("stayer", topics)];
    assert.equal((await revoke({ subject: "leaver", topics: ["now.club.*"] })).status, 200);
    assert.deepEqual(await registered("leaver"), [["now.home", "now.team"]]);
    assert.match((await traced("leaver", "device", "revoked")).detail, /now\.club\.\*/);
    assert.equal((await post("push/device", old, { topics, ...device.address }, { node: cluster.nodes[2] })).code, "unauthenticated");
    await cluster.cli("token", "revoke", "leaver", "--topic", "now.team");
    for (const topic of topics) await notify(topic, topic);
    await Promise.all([receives(device, "now.home"), ...topics.map((topic) => receives(other, topic))]);
    assert.deepEqual(titles(device), ["now.home"]);
    await cluster.cli("token", "revoke", "leaver");
    assert.deepEqual(await registered("leaver"), []);
    await register("leaver", ["now.home"], device);
  });

  test("revoking a tenant removes its topics from every device, also that of a wider token", async () => {
    await cluster.cli("quota", "set", "now.tenant.*.>");
    await register("staff", ["now.tenant.a.news", "now.tenant.ab.news"]);
    const member = userToken("tenant-member", ["now.tenant.a.>"]), device = { topics: ["now.tenant.a.news"], ...web.device().address };
    assert.equal((await post("push/device", member, device)).status, 200);
    assert.equal((await revoke({ tenant: "now.tenant.a" })).status, 200);
    assert.deepEqual([await registered("staff"), await registered("tenant-member")], [[["now.tenant.ab.news"]], []]);
    assert.equal((await post("push/device", member, device, { node: cluster.nodes[2] })).code, "unauthenticated");
  });

  test("no registration that races a revocation survives it", async () => {
    const old = userToken("racer"), topics = range(1, 9).map((n) => `now.race.${n}`);
    const refusal = async (node) => (await post("push/device", old, { topics, ...web.device().address }, { node })).code;
    for (const node of cluster.nodes) assert.equal(await refusal(node), undefined);
    const [, ...codes] = await Promise.all([revoke({ subject: "racer" }), ...cluster.nodes.map((node) => until("a refusal", () => refusal(node)))]);
    assert.deepEqual(new Set(codes), new Set(["unauthenticated"]));
    assert.deepEqual(await registered("racer"), []);
  });
}
