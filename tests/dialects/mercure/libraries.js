// Chromium's EventSource, two libraries that replace it, and Symfony's publisher.

import assert from "node:assert/strict";
import { it } from "node:test";
import { balance, program } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { bearer, hubUrl, PATH, publish, PUBLISHER, subscribe, typed, V0, V1 } from "./hub.js";

export function libraries({ nodes: [n1], edge }, browser) {
  it("browser clients on another origin receive private updates, and resume before and after the first", async (t) => {
    const tab = await browser.open(t);
    await tab.page.evaluate((cookie) => { document.cookie = cookie; }, `${V1.cookie}=${V1.token("subscribe", ["EventSource"])}; Secure`);
    await Promise.all(["EventSource", "EventSourcePolyfill", "fetch-event-source"].map(async (library) => {
      const send = (data, fields) => publish(n1, { topic: library, data, private: "on", ...fields });
      const balancer = await balance(t, [edge]);
      const reader = await tab.subscribe(library, hubUrl(balancer, { topic: library }), bearer(V0.token("subscribe", [library])));
      await reader.next(typed("$cursor"));
      await balancer.offline(() => send(1, { id: `urn:${library}` }));
      await reader.through(1);
      await balancer.offline(() => send("é\n2"));
      await send(3, { type: "paid" });
      assert.deepEqual(await reader.through(3), ["1", "é\n2"], library);
    }));
  });

  it("the polyfill prefers its own position to the one that the page put in the URL", async (t) => {
    const topic = "discovered";
    const [tab, balancer, lastEventID] = await Promise.all([browser.open(t), balance(t, [edge]), publish(n1, { topic, data: 1 })]);
    await publish(n1, { topic, data: 2 });
    const reader = await tab.subscribe("EventSourcePolyfill", hubUrl(balancer, { topic, lastEventID }));
    await reader.through(2);
    await balancer.offline(() => publish(n1, { topic, data: 3 }));
    assert.deepEqual(await reader.through(3), ["2", "3"]);
  });

  it("a page can publish, and read the position headers and a refusal", async (t) => {
    const { page } = await browser.open(t);
    const [id, ...seen] = await page.evaluate(async ([url, headers]) => {
      const id = await (await fetch(url, { method: "POST", headers, body: new URLSearchParams({ topic: "page" }) })).text();
      const resumed = await fetch(`${url}?topic=page`, { credentials: "include", headers: { "Last-Event-ID": id, "Cache-Control": "no-cache" } });
      const refused = await fetch(`${url}?topic=page`, { headers });
      return [id, resumed.headers.get("Last-Event-ID"), resumed.headers.get("Mercure-Last-Event-ID"), refused.status];
    }, [edge.url + PATH, bearer(PUBLISHER)]);
    assert.deepEqual(seen, [id, id, 401]);
  });

  it("symfony/mercure publishes, and reports a refusal", async (t) => {
    const topics = ["https://php.example/{id}"];
    const [owner, anonymous] = await Promise.all([V0.token("subscribe", topics), undefined].map((token) => subscribe(t, n1, { topic: topics }, token)));
    const [results] = await program(t, "php", [`${import.meta.dirname}/publish.php`, edge.url + PATH, V0.token("publish", topics)]).succeeds();
    assertHas(results, { private: "urn:php:1", refused: 401 });
    assertHas(await owner.next(typed("paid")), { id: "urn:php:1", data: "a+b\né" });
    assertHas(await anonymous.next(({ type }) => type === "paid" || type === "message"), { id: results.public, data: '{"stock":0}' });
  });
}
