// The admin API on a real node, and the page of docs/private-chat.md, whose backend uses it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { admin } from "../../src/admin.js";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { eventually } from "../users.js";
import { SECRET, startClosed } from "./closed.js";
import { launch, open, serve } from "./site.js";

let cluster, backend, api;
before(async () => {
  cluster = await startClosed(1);
  backend = connect(cluster.edges, { token: await grant(SECRET, "backend", { admin: true, publish: [">"] }) });
  api = admin(backend);
});
after(() => Promise.all([backend?.close(), cluster?.stop()]));

test("rules and topics are set, listed and deleted", async () => {
  const rule = { pattern: "a+b.>", retain_age: "30d", retain_bytes: 4 << 20 };
  assert.deepEqual(await api.setRule("a+b.>", { retain_age: "30d", retain_bytes: "4MiB" }), rule);
  assert.deepEqual((await api.rules()).rules, [rule]);
  await assert.rejects(api.setRule("a+b.>", { retain_ag: "1d" }), { code: "invalid_argument" });
  for (const topic of ["a+b.1", "a+b.2"]) await api.createTopic(topic);
  const page = async (after) => api.topics({ prefix: "a+b.", limit: 1, after }).then(({ topics, more }) => [topics[0].topic, more]);
  assert.deepEqual([await page(), await page("a+b.1")], [["a+b.1", true], ["a+b.2", false]]);
  await api.deleteTopic("a+b.1");
  await api.deleteRule("a+b.>");
  await assert.doesNotReject(api.deleteRule("a+b.>"));
  assert.deepEqual([await page(), (await api.rules()).rules], [["a+b.2", false], []]);
});

test("hooks are listed with the patterns whose ends they get", async () => {
  // No topic matches, so nothing is ever sent to this address.
  await cluster.command("hook", "create", "ended", `${cluster.edges[0]}/ended`, "--ends", "unused.>");
  assert.deepEqual((await api.hooks()).hooks.map(({ name, topics, ends }) => [name, topics, ends]), [["ended", [], ["unused.>"]]]);
});

test("a change of rules is tried out, or refused if it would drop messages", async () => {
  for (const text of ["one", "two", "three"]) await backend.publish("kept.1", text);
  const short = { retain_count: 1 }, loss = { pattern: "kept.>", ...short, dropped: 2 };
  assert.deepEqual(await api.setRule("kept.>", short, { dryRun: true }), loss);
  await assert.rejects(api.setRule("kept.>", short, { mayDrop: false }), { code: "expectation_failed" });
  for (const options of [{ dry_run: true }, { mayDrop: "false" }]) await assert.rejects(api.setRule("kept.>", short, options), { code: "invalid_argument" });
  assert.deepEqual(await api.setRule("kept.>", short), loss);
  for (const dryRun of [true, false]) assert.deepEqual(await api.deleteRule("kept.>", { dryRun, mayDrop: false }), { pattern: "kept.>", deleted: true });
});

test("a quota is set, shown with the usage of its tenants, and deleted", async () => {
  const quota = { pattern: "q+r.*.>", bytes: 1 << 30, rate: "off" };
  assert.deepEqual(await api.setQuota("q+r.*.>", { bytes: "1GiB", rate: "off" }), quota);
  assert.deepEqual(await api.quotas(), { quotas: [quota] });
  await assert.rejects(api.setQuota("q+r.>", {}), { code: "invalid_argument" });
  for (const topic of ["q+r.a.1", "q+r.b.1"]) await api.createTopic(topic);
  const last = { tenant: "q+r.b", bytes: 0, topics: 1, published: 0, quota: { bytes: 1 << 30 } };
  assert.deepEqual(await api.usage({ pattern: "q+r.*.>", after: "q+r.a" }), { usage: [last], more: false });
  assert.deepEqual((await api.usage("q+r.b.>")).usage, [last]);
  assert.deepEqual([(await api.deleteQuota("q+r.*.>")).deleted, (await api.deleteQuota("q+r.*.>")).deleted], [true, false]);
});

test("a user is listed, disconnected and traced, and may not do that to others", async (t) => {
  const user = connect(cluster.edges, { token: () => grant(SECRET, 17, { subscribe: ["news.>"] }) }), news = user.subscribe("news.>", () => {});
  t.after(() => user.close());
  await news.ready;
  await assert.rejects(admin(user).sessions(), { code: "forbidden" });
  await assert.rejects(api.revoke(undefined), { code: "invalid_argument", field: "subject" });
  await assert.rejects(api.sessions({ subject: undefined }), { code: "invalid_argument", field: "subject" });
  const { sessions: [{ session, patterns }] } = await api.sessions({ subject: 17 });
  assert.deepEqual([patterns, (await api.disconnect("nobody")).closed, (await api.disconnect({ session })).closed], [["news.>"], 0, 1]);
  await assert.rejects(news.done, { code: "disconnected" });
  const kinds = async () => (await api.trace(17)).events.filter((event) => event.session === session).map(({ kind }) => kind);
  await eventually(kinds, ["connected", "subscribed", "disconnected"]);
});

test("a revocation is limited, listed and lifted", async () => {
  const revoked = await api.revoke("a+b", { duration: "1h" });
  assert.deepEqual(await api.revocations({ subject: "a+b" }), { revocations: [{ ...revoked, limited: true }], more: false });
  await assert.rejects(api.liftRevocation(undefined), { code: "invalid_argument", field: "subject" });
  assert.deepEqual([(await api.liftRevocation("a+b")).lifted, (await api.liftRevocation("a+b")).lifted], [true, false]);
});

test("a tenant is revoked, lifted and erased", async () => {
  await api.setQuota("gone.*.>", {});
  await api.createTopic("gone.a.chat");
  await assert.rejects(api.eraseTenant("gone"), { code: "invalid_argument", field: "tenant" });
  const revoked = await api.revokeTenant("gone.a", { duration: "1h" });
  assert.deepEqual((await api.revocations({ tenant: "gone.a" })).revocations, [{ ...revoked, subject: "$tenant.gone.a", limited: true }]);
  assert.equal((await api.liftTenantRevocation("gone.a")).lifted, true);
  assert.deepEqual(await api.eraseTenant("gone.a"), { tenant: "gone.a", deleted: 1, done: true });
  await api.deleteQuota("gone.*.>");
});

test("the page of the private chat gains and loses its room without a reload", async (t) => {
  const [, html] = /```html room.html\n([^]+?)```/.exec(readFileSync(new URL("../../../../docs/private-chat.md", import.meta.url), "utf8"));
  const rooms = new Set(), browser = await launch();
  const site = await serve(cluster.edges, {
    room: () => html.replaceAll("http://127.0.0.1:8080", site.url),
    inbox: () => '"user.ben.rooms"',
    async "push-token"(query) {
      const granted = query.getAll("topic").filter((topic) => rooms.has(topic));
      return JSON.stringify(await grant(SECRET, "ben", { subscribe: ["user.ben.rooms", ...granted], publish: granted }));
    },
  });
  t.after(() => browser.close().then(site.close));
  await backend.publish("chat.7", { text: "<b>hi</b>" });
  const { page } = await open(browser, `${site.url}/room#chat.7`), lines = () => page.locator("li").allTextContents();
  await page.locator("#outside").waitFor();

  rooms.add("chat.7");
  await backend.publish("user.ben.rooms", { added: "chat.7" });
  await page.locator("input").fill("hello");
  await page.locator("button").click();
  await eventually(lines, ["backend: <b>hi</b>", "ben: hello"]);

  rooms.clear();
  await api.revoke("ben");
  await page.locator("#outside").waitFor();
  assert.deepEqual(await lines(), []);
});
