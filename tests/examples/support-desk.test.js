// A production build of examples/support-desk in Chromium. The steps continue one story.

import assert from "node:assert/strict";
import { test } from "node:test";
import { closeBrowser, started } from "../clients/lib/page.mjs";
import { until } from "../clients/lib/until.mjs";
import { fits, shows, startExample } from "./example.js";

const SUBJECT = "The printer is on fire";
const LINES = ".line[data-state=sent] p";
const REPLY = ".assistant[data-status=ready] .reply p";
const TICKETS = "aside .item b";

async function submit(page, label, text) {
  await page.getByLabel(label, { exact: true }).fill(text);
  await page.getByLabel(label, { exact: true }).press("Enter");
}

const click = (page, name) => page.getByRole("button", { name, exact: true }).first().click();

test("two companies use the desk while a node is killed", async (t) => {
  // The browser closes first, because Next.js waits for open connections when it stops.
  t.after(closeBrowser);
  const desk = await startExample(t, "support-desk", { NODE_ENV: "production" });
  async function signIn(name) {
    const context = await (await started()).newContext();
    context.setDefaultTimeout(60_000);
    const page = await desk.open(context);
    await fits(page, "login");
    await click(page, name);
    await shows(page, "aside .empty", ["No tickets here."]);
    return page;
  }
  const [anna, ben, bensPhone, cleo] = [await signIn("Anna"), await signIn("Ben"), await signIn("Ben"), await signIn("Cleo")];
  /** The address of a node that survives. */
  let node;

  await t.test("a ticket rings the bell on both devices, and one of them clears it", async () => {
    await submit(anna, "New ticket", SUBJECT);
    for (const page of [ben, bensPhone]) {
      await shows(page, TICKETS, [SUBJECT]);
      await shows(page, ".bell b", ["1"]);
    }
    await ben.click(".bell");
    await ben.click("#notices .item");
    await shows(ben, LINES, [SUBJECT]);
    await shows(bensPhone, ".bell b", []);
  });

  await t.test("typing, receipts and reactions reach the colleague", async () => {
    await shows(anna, ".receipts", ["Read by Ben"]);
    await ben.getByLabel("Message", { exact: true }).fill("On my");
    await shows(anna, ".title small", ["Ben is typing…"]);
    await click(ben, "like: 0");
    await anna.getByLabel("like: 1").waitFor();
  });

  await t.test("the chat and an AI reply are complete after a kill and a reload", async () => {
    await click(anna, "Ask AI");
    await ben.locator(".reply", { hasText: "Thank you" }).waitFor();
    node = `http://${desk.cluster.edge((await desk.killNodeOf(ben)) === 1 ? 2 : 1)}`;
    await submit(ben, "Message", "On my way, with <b>water</b>");
    for (const page of [anna, ben]) await shows(page, LINES, [SUBJECT, "On my way, with <b>water</b>"]);
    await anna.reload();
    const reply = await ben.textContent(REPLY);
    assert.match(reply, /^Thank you for reporting “The printer is on fire”\. .* every step in this ticket\.$/);
    await shows(anna, REPLY, [reply]);
    await shows(anna, ".receipts", ["Read by Ben"]);
    await fits(anna, "chat");
    await fits(bensPhone, "tickets");
  });

  await t.test("a colleague stops an AI reply", async () => {
    await Promise.all([click(ben, "Stop"), click(anna, "Regenerate")]);
    for (const page of [ben, anna]) await page.waitForSelector(".assistant[data-status=ready]");
    const replies = await ben.locator(REPLY).allTextContents();
    assert.doesNotMatch(replies.join(), /every step in this ticket/);
    await shows(anna, REPLY, replies);
  });

  await t.test("another company sees nothing, and its quota refuses only its own tickets", async () => {
    const ticket = new URL(anna.url()).searchParams.get("ticket");
    const post = (page, path, data) => page.request.post(`${desk.origin}/api/${path}`, { data });
    await shows(cleo, TICKETS, []);
    assert.equal((await post(cleo, `tickets/${ticket}/messages`, { text: "Hello", key: "1" })).status(), 404);

    await until("the quota", async () => (await post(cleo, "tickets", { subject: "One more" })).status() === 403);
    // A node that has not measured the tenant yet may still accept a ticket.
    await until("the refusal in the page", async () => {
      await cleo.waitForSelector("aside form button:enabled");
      await cleo.getByLabel("New ticket").fill("Too many");
      const [response] = await Promise.all([cleo.waitForResponse("**/api/tickets"), click(cleo, "Add")]);
      return response.status() === 403;
    });
    await shows(cleo, "aside .error", ["Your workspace has used up its quota."]);
    await submit(anna, "New ticket", "The scanner is fine");
    await shows(ben, TICKETS, ["The scanner is fine", SUBJECT]);
  });

  await t.test("a user of the full company can still clear the bell", async () => {
    await click(cleo, "Sign out Cleo");
    await click(cleo, "Dan");
    await cleo.click(".bell b");
    await until("the stored position", async () => {
      const page = await (await fetch(`${node}/v1/poll?topic=t.birch.user.dan.seen&from=last:1`)).json();
      return page.items?.at(-1)?.data;
    });
    await shows(cleo, ".bell b", []);
  });

  await t.test("a solved ticket leaves the list, and would not be erased with a user", async () => {
    await click(ben, "Solve");
    await shows(anna, TICKETS, ["The scanner is fine"]);
    const { items } = await (await fetch(`${node}/v1/state?topic=t.acme.tickets`)).json();
    assert.deepEqual(items.map(({ by }) => by), ["desk", "desk"]);
  });

  assert.deepEqual(desk.errors, []);
});
