// A cluster that pushes to a mock, and what the users and the backend of a shop do with it.

import assert from "node:assert/strict";
import { after } from "node:test";
import jwt from "jsonwebtoken";
import { webPushMock } from "../providers/mocks.js";
import { BACKEND, SECRET, cliJson, startCluster, until } from "../support.js";

export const ORIGIN = "https://shop.example";

/** Returns a token that is issued now, so that it is valid after an earlier revocation. */
export const userToken = (sub, topics = ["now.>", "later.>", "plain"]) => jwt.sign({ sub, fanfare: { subscribe: topics, publish: topics } }, SECRET, { expiresIn: "1h" });

/** Returns the titles that the provider has accepted for a device, without repeats. */
export const titles = (device) => [...new Set(device.requests.filter(({ status }) => status === 201).map(({ body }) => body.notification.title))];

export const receives = (device, title) => until(`the notification "${title}"`, () => titles(device).includes(title));

/** Starts the cluster. It pushes `now.>` at once, and `later.>` only after `release`. */
export async function startShop(origin = ORIGIN, moreEnv = () => ({})) {
  const web = await webPushMock();
  const cluster = await startCluster({ env: { ...web.env, FANFARE_EDGE__ALLOWED_ORIGINS: origin, ...moreEnv(web) } });
  after(async () => {
    await web.close();
    assert.deepEqual(web.errors, []);
  });
  const pushAfter = (pattern, delay) => cluster.cli("topic", "set", pattern, "--push-after", delay);
  await pushAfter("now.>", "0s");
  await pushAfter("later.>", "1h");

  /** Returns the status and the members of the response. A header that is `null` is left out. */
  async function postOnce(route, token, body, { node = cluster.edge, ...more } = {}) {
    const headers = Object.entries({ authorization: token && `Bearer ${token}`, origin, ...more }).filter(([, value]) => value);
    const response = await fetch(`${node.url}/v1/${route}`, { method: "POST", headers, body: typeof body === "string" ? body : JSON.stringify(body) });
    return { ...JSON.parse((await response.text()) || "{}"), status: response.status };
  }
  const post = (...request) => until("all leaders", () => postOnce(...request).then((response) => response.status !== 503 && response));

  return {
    web, cluster, post, postOnce, pushAfter,
    release: (topic) => pushAfter(topic, "0s"),
    async register(user, topics, device = web.device(), node = undefined) {
      const { status, id, detail } = await post("push/device", userToken(user), { topics, ...device.address }, { node });
      assert.equal(status, 200, detail);
      return Object.assign(device, { id });
    },
    /** Publishes notifications or their titles, one after the other, and returns the last position. */
    async notify(topic, ...notifications) {
      let position;
      for (const one of notifications) [position] = await cluster.edge.publish({ topic, data: { order: 7, notification: one.title ? one : { title: one } } });
      return position;
    },
    /** Returns the topics of each of a user's devices. */
    registered: async (user) => (await cliJson(cluster, "push", "devices", user)).map(({ topics }) => topics.toSorted()),
    revoke: (body) => post("revoke", BACKEND, body),
    /** Waits for an event in a user's trace. */
    traced: (subject, kind, code) => until(`${kind} ${code} in the trace`, async () => {
      const [{ events }] = await cluster.edge.call("trace", { subject });
      return events.find((event) => event.kind === kind && event.code === code);
    }),
  };
}
