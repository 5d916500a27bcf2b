// The React hooks in a page, in StrictMode: what they show, and how little they send.
/* global client, go, renders, server, total */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, open, serve } from "./site.js";

let [site, browser] = [];
before(async () => ([site, browser] = [await serve(), await launch()]));
after(async () => {
  await browser?.close();
  site?.close();
});

test("an announced deletion removes the message from a list and from a fold", async () => {
  const { page, said, context } = await open(browser, `${site.url}/hooks.jsx`);
  await page.evaluate(() => ["chat.1", "run.1"].forEach((topic) => ["a", "b", "c"].forEach((data) => server.publish(topic, data))));
  await page.locator("#all", { hasText: "abc" }).waitFor();
  await page.locator("li").nth(2).waitFor();
  await page.evaluate(() => ["chat.1", "run.1"].forEach((topic) => server.deleteMessage(topic, "7-2", { announce: true })));
  await page.locator("#all", { hasText: /^ac$/ }).waitFor();
  await page.locator("li").nth(2).waitFor({ state: "detached" });
  assert.deepEqual([await page.locator("li").allTextContents(), said], [["a", "c"], []]);
  await context.close();
});

test("mounting twice, sharing a topic and moving on subscribe once", async () => {
  const { page, said, context } = await open(browser, `${site.url}/hooks.jsx`);
  const settled = () => page.evaluate(() => server.settled());
  const frames = () => page.evaluate(() => frames.splice(0).sort().join(" "));
  const shown = () => page.locator("li").allTextContents();
  await page.waitForFunction(() => client.status.state === "live");
  await settled();
  assert.equal(await frames(), "hello subscribe subscribe");
  assert.equal(await page.locator("i").textContent(), "live");

  const before = await page.evaluate(() => renders());
  await page.evaluate(() => {
    for (let n = 0; n < 40; n += 1) server.publish("run.1", `${n} `);
    return server.settled();
  });
  assert.match(await page.locator("#all").textContent(), /^0 1 2 .* 39 $/);
  const rendered = await page.evaluate(() => renders()) - before;
  assert.ok(rendered <= 80, `${rendered} renders, each counted twice in StrictMode`);

  await page.locator("#send").click();
  await page.locator("#publish").click();
  await settled();
  assert.deepEqual([await shown(), await page.locator("output").textContent()], [["sent", "published"], "published"]);
  await frames();

  // Away and back within a second. This timer is set before those that unsubscribe, so it fires first even after a stall.
  const wasAway = await page.evaluate(async () => {
    const moment = new Promise((done) => setTimeout(done, 50));
    go(null);
    await moment;
    const isAway = !document.querySelector("ul");
    go("chat.1");
    return isAway;
  });
  assert.ok(wasAway);
  await page.locator("li").first().waitFor();
  await settled();
  assert.deepEqual([await shown(), await frames()], [["sent", "published"], ""]);

  await page.evaluate(() => go("chat.2"));
  await page.waitForFunction(() => frames.includes("unsubscribe"));
  assert.deepEqual([await shown(), await frames()], [[], "subscribe unsubscribe"]);
  assert.deepEqual(said, []);
  await context.close();
});

test("trouble shows once it has lasted three seconds", async () => {
  const { page, said, context } = await open(browser, `${site.url}/hooks.jsx`);
  const state = (wanted) => page.waitForFunction((text) => document.querySelector("i").textContent === text, wanted);
  await state("live");
  await page.evaluate(() => {
    const trouble = new Promise((done) => client.watch(({ state }) => state === "connecting" && done()));
    server.cut();
    return trouble;
  });
  assert.equal(await page.locator("i").textContent(), "live");
  await page.waitForFunction(() => client.status.state === "live");
  assert.equal(await page.locator("i").textContent(), "live");
  const began = Date.now();
  await page.evaluate(() => server.stop());
  await state("connecting");
  assert.ok(Date.now() - began >= 2900);
  await page.evaluate(() => server.start());
  await state("live");
  assert.deepEqual(said, []);
  await context.close();
});

test("a component is a member while it is mounted, and mounting again is not leaving", async () => {
  const { page, said, context } = await open(browser, `${site.url}/presence.jsx`);
  const shows = (text) => page.waitForFunction((text) => document.querySelector("p")?.textContent === text, text);
  const be = (me) => page.evaluate((me) => be(me), me);
  const frames = () => page.evaluate(() => server.settled().then(() => frames.splice(0).join(", ")));
  await shows("live: Anna");
  await page.evaluate(() => void server.join("chat", { member: "ben", data: { name: "Ben" } }));
  await shows("live: Anna, Ben");
  assert.equal(await frames(), "join anna");

  await be({ member: "anna", name: "Anna K.", key: "another component" });
  await shows("live: Anna K., Ben");
  await be({ member: "anna", name: "x".repeat(2000), key: "another component" });
  await shows("live: Anna K., Ben (invalid_argument)");
  await be({ member: "anna", name: "Anna", key: "another component" });
  await shows("live: Anna, Ben");
  assert.equal(await frames(), "join anna, join anna, join anna");

  await be({ member: "cem", name: "Cem", key: "another component" });
  await shows("live: Ben, Cem");
  assert.equal(await frames(), "leave, join cem");
  await be(null);
  await page.waitForFunction(() => server.members("chat").count === 1);
  assert.equal(await frames(), "leave");
  assert.deepEqual(said.map((line) => /invalid_argument/.test(line)), [true]);
  await context.close();
});

test("the error of a fold ends with its topic", async () => {
  const { page, context } = await open(browser, `${site.url}/hooks.jsx`);
  await page.waitForFunction(() => window.total);
  await page.evaluate(() => total("no..topic"));
  await page.locator("b", { hasText: "invalid_topic" }).waitFor();
  await page.evaluate(() => (server.publish("votes", 1), total("votes")));
  await page.locator("b", { hasText: /^1$/ }).waitFor();
  await context.close();
});

test("a list and a fold follow a pattern over one subscription, across a reconnect", async () => {
  const { page, said, context } = await open(browser, `${site.url}/hooks.jsx`);
  await page.waitForFunction(() => client.status.state === "live");
  await page.evaluate(() => server.settled().then(() => (frames.splice(0), total("orders.>"), go("orders.>"))));
  await page.waitForFunction(() => frames.includes("subscribe"));
  await page.evaluate(() => server.settled());
  assert.equal(await page.evaluate(() => frames.filter((type) => type === "subscribe").length), 1);
  await page.evaluate(() => (server.publish("orders.1", "a"), server.cut(), server.publish("orders.2", "b")));
  await page.locator("b", { hasText: /^2$/ }).waitFor();
  await page.locator("li").nth(1).waitFor();
  assert.deepEqual([await page.locator("li").allTextContents(), said], [["a", "b"], []]);
  await context.close();
});
