// @ts-check
// Runs the recipes of docs/frameworks.md in Chromium, side by side, against nodes that are killed.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { closeBrowser, started } from "../clients/lib/page.mjs";
import { BACKEND, balance, program, restart, startCluster, token, until } from "../outbound/support.js";
import { bundle } from "./bundles.js";
import { Project, ROOT } from "./project.js";

const FEEDS = ["vue", "svelte", "angular"];
/** A topic's first segment is the application that shows it. */
const NAMES = [...FEEDS, "query", "turbo"];

test("the recipes for frameworks", async (t) => {
  const cluster = await startCluster({ toml: '[edge]\nallowed_origins = ["*"]' });
  const balancer = await balance(t, cluster.nodes);
  const project = new Project("docs/frameworks.md");
  const settings = `["${balancer.url}"], { token: () => "${token("anna", { subscribe: [">"] })}" }`;
  project.write({ "fanfare.ts": `${project.read("fanfare.ts").replace(/\[.*\]/, settings)}Object.assign(window, { fanfare });` });
  await bundle(project);

  const script = '$stdout.sync = true; $stdin.each_line { |line| puts [Live.public_send(*JSON.parse(line)).to_s].to_json }';
  const env = { FANFARE_URL: cluster.nodes.map((/** @type {any} */ node) => node.url).join(), FANFARE_KEY: BACKEND };
  const ruby = program(t, "ruby", [`-I${ROOT}/clients/ruby/lib`, `-r${project.dir}/live.rb`, "-e", script], env);
  /** Calls a method of the Ruby module. @param {...string} call @returns {Promise<string>} */
  const live = async (...call) => {
    ruby.send(call);
    return (await ruby.next())[0];
  };

  /** The application's database. @type {Record<string, string[]>} */
  const records = {};
  /** Runs between reading the records and responding with them. @type {(topic: string) => Promise<void>} */
  let beforeResponse = async () => {};
  const partial = (/** @type {string} */ text) => `<p id="${text}">${text}</p>`;

  /** @param {string} path @returns {Promise<[type: string, body: string]>} */
  async function respond(path) {
    if (path.startsWith("dist/")) return ["text/javascript", project.read(path)];
    const topic = path.replace("api/", "");
    const [name] = topic.split(".");
    const head = `<!doctype html><head><script type="module" src="/dist/${name}.js"></script></head>`;
    if (name !== "turbo" && path === topic) return ["text/html", `${head}<main id="main"></main>`];
    const tag = name === "turbo" && (await live("stream_tag", topic));
    const rows = [...(records[topic] ?? [])];
    await beforeResponse(topic);
    return tag ? ["text/html", `${head}${tag}<main id="main">${rows.map(partial).join("")}</main>`] : ["application/json", JSON.stringify(rows)];
  }

  const server = createServer(async ({ url = "" }, response) => {
    const [type, body] = await respond(url.slice(1));
    response.writeHead(200, { "Content-Type": type }).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  after(() => server.close().closeAllConnections());
  after(closeBrowser);
  const origin = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;

  /** @type {Record<string, any>} */
  const pages = {};
  /** @type {string[]} */
  const errors = [];
  for (const name of NAMES) {
    pages[name] = await (await started()).newPage();
    pages[name].setDefaultTimeout(120_000);
    pages[name].on("pageerror", (/** @type {Error} */ error) => errors.push(`${name}: ${error.stack}`));
  }

  /** @param {string} topic @param {string} text */
  async function add(topic, text) {
    (records[topic] ??= []).push(text);
    if (topic.startsWith("turbo")) await live("append", topic, "main", partial(text));
    else await cluster.edge.publish({ topic, data: text });
  }

  /** @param {string} name @param {string[]} expected */
  async function shows(name, expected) {
    /** @type {unknown} */
    let shown;
    await until(`the rows of ${name}`, async () => {
      assert.deepEqual(errors, []);
      // Reading fails while a page reloads.
      shown = await pages[name].locator("p").allTextContents().catch(String);
      return isDeepStrictEqual(shown, expected);
    }).catch((/** @type {Error} */ error) => assert.fail(`${error.message}: it shows ${shown}`));
  }

  const each = (/** @type {(name: string) => Promise<unknown>} */ act) => Promise.all(NAMES.map(act));
  const reaches = (/** @type {string} */ name, /** @type {string} */ state) => pages[name].waitForFunction(`window.fanfare?.status.state === "${state}"`);

  await t.test("each shows every message once through the death of its node", async () => {
    await each(async (name) => {
      await add(`${name}.1`, "earlier");
      await pages[name].goto(`${origin}/${name}.1`);
      await reaches(name, "live");
      await add(`${name}.1`, "live");
      await shows(name, ["earlier", "live"]);
    });
    await cluster.nodes[0].kill();
    await each(async (name) => {
      for (const text of ["a", "b", "c"]) await add(`${name}.1`, text);
      await shows(name, ["earlier", "live", "a", "b", "c"]);
    });
    await restart(cluster, cluster.nodes[0]);
  });

  await t.test("a feed shows a gap, and the others reload", async () => {
    await balancer.offline(() =>
      each(async (name) => {
        await add(`${name}.1`, "missed");
        const [{ head }] = await cluster.edge.call("state", { topic: `${name}.1` });
        // The edge node may not have the last message yet.
        const last = head.replace(/\d+$/, records[`${name}.1`].length);
        await cluster.cli("topic", "trim", `${name}.1`, last, "--yes");
      }));
    await each((name) => shows(name, records[`${name}.1`].with(-1, FEEDS.includes(name) ? "Messages are missing" : "missed")));
  });

  await t.test("each moves to a new topic, and misses no change while its records are loading", async () => {
    beforeResponse = async (topic) => {
      if (records[topic]) return;
      await add(topic, "meanwhile");
      // The outdated response of the API arrives last.
      if (topic === "query.2") await shows("query", ["meanwhile"]);
    };
    await each(async (name) => {
      await pages[name].evaluate(`void show("${name}.2")`);
      if (FEEDS.includes(name)) await add(`${name}.2`, "meanwhile");
      await shows(name, ["meanwhile"]);
    });
  });

  await t.test("a page from Turbo's cache catches up", async () => {
    await add("turbo.1", "away");
    await pages.turbo.goBack();
    await shows("turbo", records["turbo.1"]);
  });

  await t.test("no subscription outlives its component", async () => {
    await each(async (name) => {
      await pages[name].evaluate("remove()");
      await reaches(name, "idle");
    });
    assert.deepEqual(errors, []);
  });
});
