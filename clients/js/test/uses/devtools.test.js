// The panel for development: what it shows, and the trouble that it makes.
/* global client, server */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, open, serve } from "./site.js";

let [site, browser] = [];
before(async () => ([site, browser] = [await serve(), await launch()]));
after(async () => {
  await browser?.close();
  site?.close();
});

test("it shows topics, positions and frames, and its buttons do what they say", async () => {
  const { page, said, context } = await open(browser, `${site.url}/devtools.js`);
  const live = (via) => page.waitForFunction((wanted) => client.status.via === wanted, via);
  const publish = (data) => page.evaluate((what) => (server.publish("news", what), server.settled()), data);
  const press = (name) => page.getByRole("button", { name }).click();
  const seen = () => page.evaluate(() => seen);
  await live("ws");
  await publish(1);
  assert.equal(await page.locator("table").textContent(), "news7-1");
  assert.equal(await page.locator("summary").textContent(), "fanfare: ws");
  const frames = await page.locator("li").allTextContents();
  assert.deepEqual(frames.map((text) => text.slice(9)).filter((text) => !/p[io]ng$/.test(text)), ["← items news 7-1 1", "← subscribed news", "← welcome", "→ subscribe news latest", "→ hello"]);
  await page.locator("li").last().click();
  assert.match(await page.locator("li").last().textContent(), /"token": "…"/);

  await press("Fake a gap");
  await publish(2);
  await press("Cut");
  await live(undefined);
  await publish(3);
  await live("ws");
  await press("Block WebSocket");
  await live("sse");
  await publish(4);
  await page.waitForFunction(() => seen.length === 5);
  assert.deepEqual(await seen(), [1, "5 missed", 2, 3, 4]);

  await press("Silence");
  await publish(5);
  assert.equal((await seen()).length, 5);
  await press("Silence");
  await press("Cut");
  await page.waitForFunction(() => seen.length === 6);
  await page.evaluate(() => {
    for (let n = 0; n < 250; n += 1) server.publish("news", 6);
  });
  await page.waitForFunction(() => seen.length === 256);
  assert.equal(await page.locator("li").count(), 200);
  assert.deepEqual(said, []);
  await context.close();
});
