// What the demo page does besides: sample messages, gaps that stay, a chat line that never vanishes, nodes that are killed
// from a card, freeze or leave no majority, who is here, the real htmx in place of the stand-in, small screens and accessibility.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { after, before, test } from "node:test";
import { startDev } from "../launcher/dev.js";
import { until } from "../launcher/process.js";
import { STORIES, launch, live, notice, open, resumes } from "./browser.js";
import { releaseTest } from "./release.js";

let cluster;
let browser;
before(async () => {
  cluster = await startDev();
  browser = await launch();
});
after(async () => {
  await browser?.close();
  await cluster?.stop();
});

/** Until it is acked: an election may be on. The text is its key, so that it takes one place. */
const publish = (edge, topic, body) => until(`an ack for ${body}`, async () => {
  const headers = { "Content-Type": "text/plain", "Idempotency-Key": body.replaceAll(" ", "-") };
  const answer = await fetch(`${edge}/v1/publish?topic=${topic}`, { method: "POST", body, headers });
  await answer.text();
  return answer.ok;
});
const phase = (page, node) => page.locator("#nodes li").nth(node - 1).getAttribute("data-phase");
const becomes = (page, node, wanted) => until(`n${node} to be ${wanted}`, async () => (await phase(page, node)) === wanted);
const where = (page, key) => page.locator(`#${key} .where`).textContent();
const told = (page, key, words) => until(`${key} to say ${words}`, async () => (await notice(page, key)).includes(words));

test("an announced deletion removes the entry from every card, and a reload shows no gap for it", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  const entries = (text) => page.locator(".list > *", { hasText: text });
  for (const key of STORIES) {
    await publish(cluster.edges[0], `demo.${key}`, "regrettable");
    const position = await page.locator(`#${key}-list > *`, { hasText: "regrettable" }).getAttribute("data-position");
    const target = `${cluster.edges[0]}/v1/messages?topic=demo.${key}&position=${position}&announce=true`;
    await until("the deletion", async () => (await fetch(target, { method: "DELETE" })).ok);
    await entries("regrettable").waitFor({ state: "detached" });
    await publish(cluster.edges[0], `demo.${key}`, "afterwards");
  }
  for (const reload of [false, true]) {
    if (reload) await page.reload();
    await until("the later messages", async () => (await entries("afterwards").count()) === STORIES.length);
    assert.equal(await entries(/regrettable|position|missing/).count(), 0);
  }
  assert.deepEqual(errors, []);
  await context.close();
});

test("its command publishes into the chat, and the chat answers over its socket", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[1]);
  await live(page);
  const [, url, text] = (await page.locator("#curl").textContent()).match(/^curl '(.+)' -d '(.+)'$/);
  await until("an ack", async () => (await fetch(url, { method: "POST", body: text, headers: { "Content-Type": "application/x-www-form-urlencoded" } })).ok);
  await page.locator("#chat-list li", { hasText: "hello" }).waitFor();
  await page.locator("#text").fill("<b>not bold</b>");
  await page.keyboard.press("Enter");
  await page.locator("#chat-list li.own", { hasText: "<b>not bold</b>" }).waitFor();
  // The line may come back before its ack does.
  await page.locator("#chat-list .sending").waitFor({ state: "detached" });
  assert.deepEqual(errors, []);
  await context.close();
});

test("it begins with sample messages in all four cards, and a button ends them", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0], { samples: true });
  for (const key of STORIES) {
    await until(`two entries of ${key}`, () => page.evaluate((k) => window.shown[k].length > 1, key));
  }
  await until("all figures", async () => {
    const cells = await page.locator("#figures [data-figure]").allTextContents();
    return cells.length === 16 && cells.every((cell) => cell !== "–");
  });
  await page.locator("#busy", { hasText: "Stop sending" }).click();
  await page.locator("#busy", { hasText: "Send sample messages" }).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("a second tab takes over the sample messages", async () => {
  const { page, context } = await open(browser, cluster.edges[0], { samples: true });
  await page.locator("#busy", { hasText: "Stop sending" }).waitFor();
  const second = await context.newPage();
  await second.goto(page.url());
  await page.locator("#busy", { hasText: "Send sample messages" }).waitFor();
  assert.equal(await second.locator("#busy").textContent(), "Stop sending");
  await context.close();
});

test("no sample line repeats one that is still in view", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  const lines = [];
  page.on("request", (request) => {
    if (request.method() === "POST" && request.url().endsWith("topic=demo.chat")) lines.push(request);
  });
  // With this, lines that are picked at random would all be the same.
  await page.evaluate(() => { Math.random = () => 0; });
  await page.locator("#busy").click();
  const sent = () => [...new Map(lines.map((line) => [line.headers()["idempotency-key"], line.postDataJSON().text])).values()];
  await until("four lines", () => sent().length >= 4);
  assert.deepEqual([...new Set(sent())], sent());
  await page.locator("#publisher", { hasText: "the cluster has confirmed each one" }).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("no healthy card is red, like the buttons that kill", async () => {
  for (const colorScheme of ["light", "dark"]) {
    const { page, context } = await open(browser, cluster.edges[0], { colorScheme });
    const colours = await page.locator(".story").evaluateAll((cards) => cards.map((card) => getComputedStyle(card).borderTopColor));
    const isRed = ([red, green, blue]) => red > green + 60 && red > blue + 60;
    assert.deepEqual(colours.filter((colour) => isRed(colour.match(/\d+/g).map(Number))), []);
    await context.close();
  }
});

test("it links to the console, and its code receives the chat on another page", async (t) => {
  const { page, errors, context } = await open(browser, cluster.edges[1]);
  await live(page);
  const site = createServer((_, response) => response.end("<!doctype html>")).listen(0, "127.0.0.1");
  t.after(() => site.close());
  await once(site, "listening");
  const own = await context.newPage();
  const logged = [];
  own.on("console", (message) => logged.push(message.text()));
  await own.goto(`http://127.0.0.1:${site.address().port}/`);
  await own.addScriptTag({ type: "module", content: await page.locator("#snippet").textContent() });
  let sent = 0;
  await until("a line on the other page", async () => {
    await publish(cluster.edges[0], "demo.chat", `for the snippet ${sent += 1}`);
    return logged.some((line) => line.startsWith("for the snippet"));
  });
  assert.deepEqual(errors, []);
  await page.getByRole("link", { name: "Console" }).click();
  await page.getByText("Authentication is off").waitFor();
  await context.close();
});

test("the score is there although its last goal is older than the messages that the card loads", async () => {
  const [edge] = cluster.edges;
  await until("the rule", async () => (await fetch(`${edge}/v1/rules?pattern=demo.score`, { method: "PUT", body: '{"state":"shared"}' })).ok);
  const goal = { method: "POST", body: '{"home":7,"away":1,"text":"Goal"}', headers: { "Content-Type": "application/json" } };
  await until("the goal", async () => (await fetch(`${edge}/v1/publish?topic=demo.score&set=score`, goal)).ok);
  for (let minute = 1; minute <= 5; minute += 1) await publish(edge, "demo.score", `minute ${minute}`);
  const { page, errors, context } = await open(browser, edge);
  await page.locator("#goals", { hasText: "7 : 1" }).waitFor();
  assert.equal(await page.locator("#score-list li", { hasText: "Goal" }).count(), 0);
  assert.deepEqual(errors, []);
  await context.close();
});

test("an AI response is stopped from a second tab, and is abandoned when its writer is killed", async () => {
  const [first, second] = [await open(browser, cluster.edges[0]), await open(browser, cluster.edges[1])];
  const bothSee = (id, hasText) => Promise.all([first, second].map(({ page }) => page.locator(id, { hasText }).waitFor()));
  for (const [{ page }, button, result] of [[second, "#reply-stop", "Stopped."], [first, "#reply-kill", "Abandoned."]]) {
    await first.page.locator("#reply-ask").click();
    await bothSee("#reply-state", "Writing");
    await bothSee("#reply-text", "Each word");
    await page.locator(button).click();
    await bothSee("#reply-state", result);
    assert.equal(await first.page.locator("#reply-text").textContent(), await second.page.locator("#reply-text").textContent());
  }
  // The browser reports the refusal by which the writer learns of the Stop.
  assert.deepEqual([...first.errors, ...second.errors].filter((error) => !/topic_ended|status of 409/.test(error)), []);
  await Promise.all([first.context.close(), second.context.close()]);
});

test("a card's details fold away, and have its place in the topic", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  await publish(cluster.edges[0], "demo.track", "one");
  await page.locator("#track-list li", { hasText: "one" }).waitFor();
  const whole = page.locator("#track .whole");
  assert.equal(await whole.isVisible(), false);
  await page.locator("#track summary").focus();
  await page.keyboard.press("Enter");
  assert.equal(await whole.isVisible(), true);
  assert.match(await whole.textContent(), /^AQ[\w-]{20}/);
  assert.deepEqual(errors, []);
  await context.close();
});

test("who stays away longer than the topic keeps is told how many are missing, and the gap stays", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  await publish(cluster.edges[0], "demo.track", "before");
  await page.locator("#track-list li", { hasText: "before" }).waitFor();
  await page.locator("#flood").click();
  await page.locator("#track-list li", { hasText: "Photo 40 of 40" }).waitFor();
  const gap = page.locator("#track-list .gap");
  const missing = Number((await gap.textContent()).match(/^(\d+) messages are missing/)[1]);
  const photos = await page.locator("#track-list li", { hasText: /^Photo/ }).count();
  assert.equal(missing + photos, 40);
  await told(page, "track", `Back, but ${missing} messages could not be delivered. ${photos} later ones arrived.`);
  const [frame, row] = [await page.locator("#track-list").boundingBox(), await gap.boundingBox()];
  assert.ok(row.y >= frame.y && row.y + row.height <= frame.y + frame.height + 1, "the gap is in view");
  assert.deepEqual(errors, []);
  await context.close();
});

test("a chat line shows at once, grey, while its node is frozen, and never vanishes", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  const frozen = Number((await where(page, "chat")).match(/n(\d)/)[1]);
  await page.locator("#inside > summary").click();
  await page.locator(`#pause-n${frozen}`).click();
  await becomes(page, frozen, "paused");
  // Looks at each frame how often the line is there.
  await page.evaluate(() => {
    window.counts = new Set();
    const look = () => {
      const lines = [...document.querySelectorAll("#chat-list li")].filter((line) => line.textContent.includes("still here"));
      window.counts.add(lines.length);
      requestAnimationFrame(look);
    };
    document.getElementById("say").addEventListener("submit", () => requestAnimationFrame(look));
  });
  await page.locator("#text").fill("still here");
  await page.keyboard.press("Enter");
  assert.equal(await page.locator("#chat-list .sending", { hasText: "still here" }).count(), 1);
  await page.locator("#chat .where", { hasText: `Waiting for n${frozen}` }).waitFor();
  await page.locator("#chat-list [data-position]", { hasText: "still here" }).waitFor();
  assert.deepEqual(await page.evaluate(() => [...window.counts]), [1]);
  await page.locator(`#resume-n${frozen}`).click();
  await becomes(page, frozen, "up");
  assert.deepEqual(errors, []);
  await context.close();
});

test("a card kills its own node, and comes back on another without a word of the old one", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  const killed = Number((await where(page, "score")).match(/n(\d)/)[1]);
  await page.locator("#score-kill").click();
  await becomes(page, killed, "down");
  await told(page, "score", "Back, and nothing was missed.");
  assert.notEqual(await where(page, "score"), `Connected to n${killed}`);
  await page.locator(`#start-n${killed}`).click();
  await becomes(page, killed, "up");
  assert.deepEqual(errors, []);
  await context.close();
});

test("whoever loses her node stays in the list of who is here, on another node", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  const person = (id) => page.locator(`#here [data-member="${id}"]`);
  const nodeOf = async (id) => Number((await person(id).textContent()).match(/on n(\d)/)?.[1]);
  await page.locator("#here li", { hasText: /^you on n\d$/ }).waitFor();
  await until("one person on each node", async () => String(await Promise.all(["maya", "tom", "lena"].map(nodeOf))) === "1,2,3");
  await page.evaluate(() => {
    window.gone = [];
    const note = (changes) => window.gone.push(...changes.flatMap(({ removedNodes }) => [...removedNodes]).map((row) => row.firstChild.textContent));
    new MutationObserver(note).observe(document.getElementById("here"), { childList: true });
  });
  // Each node in turn, so that the leader of the list is among them, and the node of the chat itself.
  for (const [node, id] of [[1, "maya"], [2, "tom"], [3, "lena"]]) {
    await page.locator(`#kill-n${node}`).click();
    await becomes(page, node, "down");
    await until(`${id} on another node`, async () => (await nodeOf(id)) !== node);
    await page.locator(`#start-n${node}`).click();
    await becomes(page, node, "up");
  }
  // A poll that does not come again leaves after the grace. By then the same has passed for the last kill.
  await until("a join", async () => (await fetch(`${cluster.edges[0]}/v1/poll?join=demo.chat&member=%3Ci%3Ecem&stay=0`)).ok);
  await page.locator("#here li", { hasText: "<i>cem" }).waitFor();
  await person("<i>cem").waitFor({ state: "detached" });
  // The visitors of earlier tests leave, too, but up to 20 s later if a node fails meanwhile.
  await until("4 here", async () => (await page.locator("#here-count").textContent()) === "4 here");
  assert.deepEqual((await page.evaluate(() => window.gone)).filter((name) => !name.startsWith("visitor")), ["<i>cem"]);
  assert.deepEqual(errors, []);
  await context.close();
});

test("without a majority it says so, the last node is safe from its buttons, and all comes back", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  // The node that served the page first.
  for (const node of [1, 2]) {
    await page.locator(`#kill-n${node}`).click();
    await becomes(page, node, "down");
  }
  await page.locator("#minority").waitFor();
  assert.equal(await page.locator("#kill-n3").isDisabled(), true);
  // A reload would fail now, so the page says so and links to the node that still runs.
  await page.locator("#moved").waitFor();
  assert.equal(new URL(await page.locator("#moved a").getAttribute("href")).origin, cluster.edges[2]);
  for (const node of [1, 2]) {
    await page.locator(`#start-n${node}`).click();
  }
  for (const node of [1, 2]) await becomes(page, node, "up");
  assert.equal(await page.locator("#moved").isHidden(), true);
  await live(page);
  await publish(cluster.edges[0], "demo.chat", "back again");
  await page.locator("#chat-list li", { hasText: "back again" }).waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

releaseTest("a node that freezes is left, by streams too", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0]);
  await live(page);
  const silent = Number((await where(page, "track")).match(/n(\d)/)[1]);
  const before = await resumes(page, "track");
  await page.locator("#inside > summary").click();
  await page.locator(`#pause-n${silent}`).click();
  await becomes(page, silent, "paused");
  await until("the tracker elsewhere", async () => (await resumes(page, "track")) > before && !(await where(page, "track")).includes(`n${silent}`));
  await page.locator(`#resume-n${silent}`).click();
  await becomes(page, silent, "up");
  assert.deepEqual(errors, []);
  await context.close();
});

test("the real htmx in place of the stand-in: the same markup, the same cursor, over a killed node", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0], { htmx: "node_modules/htmx2/dist/htmx.min.js" });
  await live(page);
  assert.equal(await page.evaluate(() => window.htmx.version.split(".")[0]), "2");
  await publish(cluster.edges[1], "demo.bell", "real one");
  await page.locator("#bell-list article", { hasText: "real one" }).waitFor();
  await page.locator("#kill-n1").click();
  await becomes(page, 1, "down");
  await publish(cluster.edges[1], "demo.bell", "real two");
  await page.locator("#bell-list article", { hasText: "real two" }).waitFor();
  await page.locator("#start-n1").click();
  await becomes(page, 1, "up");
  const texts = await page.evaluate(() => window.shown.bell.map((one) => one.text).filter((text) => text.startsWith("real")));
  assert.equal(texts.length, 2, texts.join());
  // htmx itself logs failed polls, and reads headers that an answer from elsewhere does not show.
  const known = /^Refused to get unsafe header|^Response Status Error|^htmx:(afterRequest|sendError|sendAbort|timeout|responseError)/;
  assert.deepEqual(errors.filter((error) => !known.test(error)), []);
  await context.close();
});

test("on a phone nothing is wider than the screen, and every button has a name and room for a thumb", async () => {
  const { page, errors, context } = await open(browser, cluster.edges[0], { viewport: { width: 360, height: 780 }, colorScheme: "dark", reducedMotion: "reduce", hasTouch: true });
  await live(page);
  const wide = await page.evaluate(() => document.documentElement.scrollWidth);
  assert.ok(wide <= 360, `${wide} px wide`);
  assert.equal(await page.locator("#ends .bell").textContent(), await page.locator("#bell-title").textContent());
  const poor = await page.evaluate(() => [...document.querySelectorAll("button:not([hidden]), input")]
    .filter((one) => one.offsetParent)
    .filter((one) => !(one.textContent.trim() || one.labels?.length || one.getAttribute("aria-label")) || one.offsetHeight < 28)
    .map((one) => one.outerHTML));
  assert.deepEqual(poor, []);
  assert.deepEqual(errors, []);
  await context.close();
});

const axe = createRequire(import.meta.url).resolve("axe-core/axe.min.js");
for (const [screen, viewport] of [["a desktop", { width: 1280, height: 900 }], ["a phone", { width: 390, height: 844 }]]) {
  for (const colorScheme of ["light", "dark"]) {
    test(`axe finds nothing serious on ${screen}, ${colorScheme}, with all folds open and a node gone`, async () => {
      const { page, errors, context } = await open(browser, cluster.edges[0], { viewport, colorScheme, reducedMotion: "reduce" });
      await live(page);
      const text = `to read on ${screen}, ${colorScheme}`;
      await publish(cluster.edges[0], "demo.chat", text);
      await page.locator("#chat-list li", { hasText: text }).waitFor();
      await page.locator("#kill-n3").click();
      await becomes(page, 3, "down");
      await page.evaluate(() => document.querySelectorAll("details").forEach((fold) => { fold.open = true; }));
      // The page's own policy lets no script in but its own: this one comes with the debugger.
      await page.evaluate(readFileSync(axe, "utf8"));
      const { violations } = await page.evaluate(() => window.axe.run());
      const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
      assert.deepEqual(serious.map(({ id, nodes }) => [id, nodes.map(({ html }) => html)]), []);
      await page.locator("#start-n3").click();
      await becomes(page, 3, "up");
      assert.deepEqual(errors, []);
      await context.close();
    });
  }
}
