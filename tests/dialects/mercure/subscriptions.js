// Subscription events and the subscription API.

import assert from "node:assert/strict";
import { it } from "node:test";
import { until } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { bearer, PATH, publish, subscribe, typed, V0, V1 } from "./hub.js";

export const ROOT = `${PATH}/subscriptions`;

const CASES = [
  { version: V0, parameter: "topic", base: ROOT, event: "message", document: { "@context": "https://mercure.rocks/", type: "Subscription" } },
  { version: V1, parameter: "match", base: `${ROOT}/exact`, event: "mercure", document: { type: "subscription", match_type: "exact" } },
  { version: V1, parameter: "match_urlpattern", base: `${ROOT}/urlpattern`, event: "mercure", document: { type: "subscription", match_type: "urlpattern" } },
];

export function subscriptions({ nodes: [n1, n2, n3], edge, addEdge }) {
  it("links to the hub under edge.base_path", async () => {
    const node = await addEdge({ env: { FANFARE_EDGE__BASE_PATH: "/push" } });
    const { headers } = await fetch(node.url + ROOT, { headers: bearer(V0.token("subscribe", [ROOT])) });
    assert.equal(headers.get("link").split(";")[0], `</push${PATH}>`);
  });

  for (const { version, parameter, base, event, document } of CASES) {
    const admin = version.token("subscribe", ["*"]);
    const get = (path, token = admin) => fetch(n3.url + path, { headers: bearer(token) });
    /** Returns a selector, the path of its collection, and the parameters that select its events. */
    const names = (name) => {
      const selector = `https://${name}.example/a%20b/${parameter}`;
      const collection = `${base}/${encodeURIComponent(selector)}`;
      return { selector, collection, watch: version === V0 ? { topic: `${collection}/{id}` } : { match_urlpattern: `${collection}/:id` } };
    };

    it(`announces a ${parameter} subscription and its end, once and privately`, async (t) => {
      const { selector, collection, watch } = names("announced");
      const open = (node, token) => subscribe(t, node, { ...watch, match_exact: `end of ${parameter}` }, token);
      const [anonymous, ...watchers] = await Promise.all([open(n1), open(n1, admin), open(n2, version.token("subscribe", [`${collection}/{id}`]))]);
      const payload = { user: "anna" };
      const reader = await subscribe(t, edge, { [parameter]: selector }, version.token("subscribe", ["*"], { payload }));
      for (const active of [true, false]) {
        for (const watcher of watchers) {
          const update = JSON.parse((await watcher.next(typed(event))).data);
          assertHas(update, { ...document, id: `${collection}/${encodeURIComponent(update.subscriber)}`, [version.exact]: selector, active, payload });
        }
        reader.source.close();
      }
      await publish(n1, { topic: `end of ${parameter}`, data: "end" });
      for (const watcher of [anonymous, ...watchers]) {
        await watcher.through("end");
        assert.equal(watcher.all.filter(({ data }) => data?.includes("subscriber")).length, watcher === anonymous ? 0 : 2);
      }
    });

    it(`lists the ${parameter} subscriptions of all nodes, with a position to follow them from`, async (t) => {
      const { selector, collection, watch } = names("listed");
      const readers = await Promise.all([n1, edge].map((node) => subscribe(t, node, { [parameter]: selector })));
      const listed = (count) => until(`${count} subscriptions`, async () => {
        const response = await get(collection);
        const body = await response.json();
        return body.subscriptions.length === count && { body, headers: response.headers };
      });
      const { body, headers } = await listed(2);
      assertHas(body, { id: collection, type: `${document.type}s` });
      assert.equal(headers.get("content-type"), version === V0 ? "application/ld+json" : "application/json");
      const [{ id }, second] = body.subscriptions;
      assert.notEqual(id, second.id);
      assertHas(await (await get(id, version.token("subscribe", [id]))).json(), { ...document, id, active: true });
      assert.ok((await (await get(ROOT)).json()).subscriptions.some((one) => one.id === id));
      for (const path of [ROOT, collection, id]) {
        assert.equal((await get(path, null)).status, 401);
        assert.equal((await get(path, version.token("subscribe", [selector]))).status, version === V0 ? 401 : 403);
      }

      for (const { source } of readers) source.close();
      await listed(0);
      assert.equal((await get(id)).status, 404);
      const lastEventID = version === V0 ? body.lastEventID : /last-event-id="([^"]+)"/.exec(headers.get("link"))[1];
      const watcher = await subscribe(t, n2, { ...watch, lastEventID }, admin);
      await watcher.next(({ type, data }) => type === event && JSON.parse(data).id === id && !JSON.parse(data).active);
    });
  }
}
