// Chromium with a stub in place of its push service. Service workers and notifications are real.

import { started } from "../../clients/lib/page.mjs";
import { until } from "../support.js";

/** Runs in each page. The subscription is kept outside, because it must outlast the page. */
function stubPushManager() {
  const wrap = (found) => found && {
    options: { applicationServerKey: new Uint8Array(found.key).buffer },
    toJSON: () => ({ ...found.web, expirationTime: null }),
    unsubscribe: () => window.pushService("unsubscribe"),
  };
  if (!window.PushManager) return;
  PushManager.prototype.getSubscription = async () => wrap(await window.pushService("get"));
  PushManager.prototype.subscribe = async ({ applicationServerKey }) => {
    if (!(await navigator.serviceWorker.getRegistrations()).some(({ active }) => active)) throw new Error("no active service worker");
    return wrap(await window.pushService("subscribe", [...applicationServerKey]));
  };
}

/** Opens a browser profile whose subscriptions are devices of the mock `web`. `device` is the current one. */
export async function openProfile(t, web, origin) {
  const context = await (await started()).newContext({ permissions: ["notifications"] });
  t.after(() => context.close());
  context.setDefaultTimeout(120_000);
  const profile = {
    context,
    device: null,

    async open(path = "/") {
      const page = await context.newPage();
      await page.goto(origin + path);
      return page;
    },

    /** Hands a decrypted body to the worker, as the push service would. */
    async deliver(data) {
      const session = await context.newCDPSession(await context.newPage());
      let registrationId;
      session.on("ServiceWorker.workerRegistrationUpdated", ({ registrations }) => (registrationId ??= registrations[0]?.registrationId));
      await session.send("ServiceWorker.enable");
      await until("the worker's registration", () => registrationId);
      // Chromium can lose a notification if the list is read while it is being shown, so this waits for the event's end.
      await profile.inWorker(() => {
        globalThis.handled = new Promise((done) => {
          globalThis.PushEvent.prototype.waitUntil = done;
          addEventListener("push", () => done());
        });
      });
      await session.send("ServiceWorker.deliverPushMessage", { origin, registrationId, data });
      await profile.inWorker(() => globalThis.handled);
    },

    inWorker: async (run) => (await until("the worker", () => context.serviceWorkers().at(-1))).evaluate(run),
    shown: () => profile.inWorker(async () => (await globalThis.registration.getNotifications()).map(({ title, body }) => `${title}: ${body}`)),
  };
  await context.exposeFunction("pushService", (action, key) => {
    if (action === "subscribe") profile.device ??= Object.assign(web.device(), { key });
    if (action === "unsubscribe" && profile.device) [profile.device.respond, profile.device] = [() => 410, null];
    return profile.device && { ...profile.device.address, key: profile.device.key };
  });
  await context.addInitScript(stubPushManager);
  return profile;
}
