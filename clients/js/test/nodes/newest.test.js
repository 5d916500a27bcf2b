// A map of a fleet and shared cursors in Chromium, over bad links to a real node whose binary FANFARE_BIN names.

/* global fleet, cursor */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { startDev } from "../../../../tests/launcher/dev.js";
import { admin } from "../../src/admin.js";
import { connect } from "../../src/index.js";
import { eventually } from "../users.js";
import { launch, open, serve } from "../uses/site.js";
import { relay } from "./relay.js";

const VEHICLES = 2000, REPORT_INTERVAL = 3000;
/** 400 kbit/s, in bytes. */
const SLOW_LINK = 50_000;
/** FLEET_SECONDS and FLEET_VIA vary the measurement. */
const DURATION = Number(process.env.FLEET_SECONDS ?? 300) * 1000, VIA = process.env.FLEET_VIA ?? "ws";

let cluster, site, browser, backend;

before(async () => {
  cluster = await startDev({ nodes: 1 });
  site = await serve([], { blank: () => "<!doctype html>" });
  browser = await launch();
  backend = connect(cluster.edges[0]);
  await admin(backend).setRule("fleet", { state: "shared", value_age: "30s", retain_count: 20_000, retain_bytes: "8MiB" });
  await admin(backend).setRule("cursors.*", { state: "shared" });
});

after(async () => {
  await backend?.close();
  await browser?.close();
  site?.close();
  await cluster?.stop();
});

/** Opens a page that follows the fleet, and notes twice a second how old its positions are. */
async function map(t, url, via) {
  const { page, context } = await open(browser, `${site.url}/blank`);
  t.after(() => context.close());
  await page.evaluate(async ([url, via]) => {
    const [{ connect }, { state }] = await Promise.all([import("/client/index.js"), import("/client/state.js")]);
    const fleet = (window.fleet = { ages: [], loads: 0, streamed: 0, wasBehind: false });
    // This counts what the store's own stream receives. A second subscription would keep that stream open.
    const share = (open) => (to) => open({ ...to, onFrame: (frame) => ((fleet.streamed += frame.items?.length ?? 0), to.onFrame(frame)) });
    const counting = (target, init) => ((fleet.loads += target.includes("/v1/state")), fetch(target, init));
    const store = (fleet.store = state(connect(url, { transports: [via], fetch: counting, share }), "fleet"));
    await new Promise((live) => store.subscribe(({ state, behind }) => ((fleet.wasBehind ||= behind), state === "live" && live())));
    fleet.timer = setInterval(() => {
      for (const [name, { data }] of store.get().values) {
        const tenths = Math.ceil((Date.now() - data.at) / 100);
        if (name !== "silent") fleet.ages[tenths] = (fleet.ages[tenths] ?? 0) + 1;
      }
    }, 500);
  }, [url, via]);
  return page;
}

/** Ends the notes of a page. Returns the seconds that half, 95 % and all of its positions did not exceed. */
async function agesOf(page) {
  const counts = await page.evaluate(() => (clearInterval(fleet.timer), Array.from(fleet.ages, (count) => count ?? 0)));
  const total = counts.reduce((sum, count) => sum + count);
  return [0.5, 0.95, 1].map((share) => {
    let sum = 0;
    return counts.findIndex((count) => (sum += count) >= total * share) / 10;
  });
}

/** Reports the next vehicle's position. The digits are random, so that they compress no better than real ones. */
function report(index) {
  const round = (value, digits) => Number(value.toFixed(digits));
  const data = { lat: round(52 + Math.random(), 5), lon: round(13 + Math.random(), 5), speed: round(Math.random() * 90, 0), at: Date.now() };
  return { topic: "fleet", data, set: `bus-${index % VEHICLES}`, replace: true };
}

async function* reports(duration) {
  const start = Date.now();
  for (let index = 0; index < (duration * VEHICLES) / REPORT_INTERVAL; index++) {
    if (start + (index * REPORT_INTERVAL) / VEHICLES > Date.now()) await sleep(30);
    yield report(index);
  }
}

test("a map stays near the present on a slow link, misses nothing on a fast one, and loses a silent vehicle on both", async (t) => {
  const slowLink = await relay(cluster.edges[0], SLOW_LINK);
  t.after(slowLink.close);
  const pages = [await map(t, slowLink.url, VIA), await map(t, cluster.edges[0], "ws")], [slow, fast] = pages;
  const showSilent = () => Promise.all(pages.map((page) => page.evaluate(() => fleet.store.get().values.has("silent"))));
  await backend.publish("fleet", { at: Date.now() }, { set: "silent" });
  await eventually(showSilent, [true, true]);

  const last = (await backend.publishMany(reports(DURATION))).at(-1), [slowAges, fastAges] = await Promise.all(pages.map(agesOf));
  const [slowNotes, fastNotes] = await Promise.all(pages.map((page) => page.evaluate(() => [fleet.wasBehind, fleet.loads])));
  t.diagnostic(`ages in seconds (median, 95 %, oldest): ${slowAges} over ${VIA} at 400 kbit/s with ${slowNotes[1]} loads, and ${fastAges} on the fast link`);
  assert.ok(slowAges[1] <= 10, `95 % of the positions were at most ${slowAges[1]} s old`);
  assert.deepEqual([slowNotes[0], fastNotes, await showSilent()], [true, [false, 1], [false, false]]);
  await eventually(() => fast.evaluate(() => fleet.streamed), Number(last.position.split("-")[1]));
  await eventually(() => slow.evaluate((name) => fleet.store.get().values.get(name)?.position, `bus-${((DURATION * VEHICLES) / REPORT_INTERVAL - 1) % VEHICLES}`), last.position);
});

for (const via of ["ws", "sse", "poll"]) {
  test(`${via}: after 12 s of a frozen link, others receive at most one stale cursor position`, async (t) => {
    const way = await relay(cluster.edges[0]), topic = `cursors.${via}`, { page, context, said } = await open(browser, `${site.url}/blank`), received = [];
    t.after(() => context.close().then(way.close));
    const others = backend.subscribe(topic, ({ data }) => received.push(data));
    t.after(others.close);
    await page.evaluate(async ([url, via, topic]) => {
      const [{ connect }, { state }] = await Promise.all([import("/client/index.js"), import("/client/state.js")]);
      const cursors = state(connect(url, { transports: [via] }), topic), cursor = (window.cursor = { moves: 0 });
      cursors.subscribe(() => {});
      cursor.timer = setInterval(() => cursors.set("anna", ++cursor.moves, { replace: true }), 50);
    }, [way.url, via, topic]);
    await eventually(() => received.length > 10, true);

    way.freeze();
    const lastFresh = await page.evaluate(() => cursor.moves);
    await sleep(12_000);
    const newest = await page.evaluate(() => (clearInterval(cursor.timer), cursor.moves));
    way.freeze(false);
    await eventually(() => received.at(-1), newest);
    const stale = received.slice(0, -1).filter((move) => move > lastFresh);
    t.diagnostic(`${stale.length} of ${newest - lastFresh - 1} stale positions arrived`);
    assert.ok(stale.length <= 1, `${stale}`);
    assert.deepEqual(said.filter((line) => !line.startsWith("warning")), []);
  });
}
