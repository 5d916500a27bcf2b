// examples/order-tracking in Chromium, with a mock in place of the browser's push service.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { closeBrowser } from "../clients/lib/page.mjs";
import { Postgres } from "../outbound/outbox/postgres.js";
import { webPushMock } from "../outbound/providers/mocks.js";
import { openProfile } from "../outbound/push/browser.js";
import { receives } from "../outbound/push/shop.js";
import { fits, shows, startExample } from "./example.js";

const HTMX = join(import.meta.dirname, "../clients/node_modules/htmx.org/dist/htmx.min.js");
const STATE = ".order [aria-current]";

const [postgres, web] = await Promise.all([Postgres.create(), webPushMock()]);
after(() => Promise.all([closeBrowser(), postgres.stop(), web.close()]));

test("a customer follows an order to the door while a node is killed", async (t) => {
  const database = await postgres.database("shop");
  await database.sql("GRANT CREATE ON SCHEMA public TO fanfare");
  const shop = await startExample(t, "order-tracking", { ...web.env, DATABASE_URL: database.url() });
  async function visit(path) {
    const profile = await openProfile(t, web, shop.origin);
    await profile.context.route("https://cdn.jsdelivr.net/**", (route) => route.fulfill({ path: HTMX, headers: { "Access-Control-Allow-Origin": "*" } }));
    const page = await shop.open(profile.context, path);
    await shows(page, "#status", ["Live"]);
    return { profile, page };
  }
  const { profile, page: customer } = await visit("/");
  const { page: stranger } = await visit("/");
  const { page: warehouse } = await visit("/warehouse");
  await shows(customer, "#notify", ["Notifications are on"]);

  // Only the webhook packs, so this needs the outbox, the hook and the stream.
  await customer.getByLabel("Order Morning blend").click();
  await shows(customer, STATE, ["Packed"]);
  await shows(warehouse, STATE, ["Packed"]);

  await shop.killNodeOf(customer);
  await warehouse.getByRole("button", { name: "Ship" }).click();
  await shows(customer, STATE, ["Shipped"]);
  await customer.getByLabel("Order Night decaf").click();
  await shows(customer, STATE, ["Packed", "Shipped"]);
  await shows(warehouse, STATE, ["Shipped", "Packed"]);
  await fits(customer, "shop");
  await fits(warehouse, "warehouse");

  await stranger.reload();
  await shows(stranger, ".order", []);

  await customer.close();
  await warehouse.getByRole("button", { name: "Deliver" }).click();
  await receives(profile.device, "Order 1001 has arrived");
  await profile.deliver(profile.device.requests.findLast(({ body }) => body.notification.title === "Order 1001 has arrived").text);
  assert.deepEqual(await profile.shown(), ["Order 1001 has arrived: Morning blend"]);

  const unsigned = await fetch(`${shop.origin}/hooks/orders`, { method: "POST", body: '{"items":[]}' });
  assert.equal(unsigned.status, 401);
  assert.deepEqual([...shop.errors, ...web.errors], []);
});
