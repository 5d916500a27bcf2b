// The code of docs/ai.md, with the real AI SDK in Chromium. One backend process writes the replies, and another resumes and stops them.

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { admin } from "../../src/admin.js";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { eventually } from "../users.js";
import { SECRET } from "./closed.js";
import { blocksOf, linesOf, startNode } from "./node.js";
import { bundledPage, launch, open, serve } from "./site.js";

const blocks = Object.fromEntries(blocksOf("docs/ai.md").map(({ label, code }) => [label, code]));

const app = (token) => `
import { useChat } from "@ai-sdk/react";
import { connect } from "fanfare-client";
import { FanfareProvider, useTopicState } from "fanfare-client/react";
import { StrictMode, useEffect } from "react";
import { createRoot } from "react-dom/client";

function Chat({ id }) {
  ${blocks["jsx chat.jsx"]}
  const replies = chat.messages.filter(({ role }) => role === "assistant").map(({ parts }) => parts.map(({ text }) => text).join(""));
  return <>
    <output>{JSON.stringify([chat.status, ...replies])}</output>
    <button id="ask" onClick={() => chat.sendMessage({ text: "Well?" })}>Ask</button>
    <button id="stop" onClick={stop}>Stop</button>
  </>;
}
const client = connect("/", { token: "${token}" });
createRoot(document.getElementById("root")).render(<StrictMode><FanfareProvider client={client}><Chat id={location.hash.slice(1)} /></FanfareProvider></StrictMode>);`;

let node, site, browser, writer, other, operator;

async function backend() {
  const child = fork(new URL("ai-backend.js", import.meta.url), [node.url], { execArgv: [] }), said = [];
  const [url] = await Promise.race([once(child, "message"), once(child, "exit").then(() => assert.fail("the backend did not start"))]);
  child.on("message", (word) => said.push(word));
  return { child, url, reported: (word) => eventually(() => said, [word]).then(() => said.pop()) };
}

before(async () => {
  node = await startNode(blocks.sh);
  operator = connect(node.url, { token: await grant(SECRET, "operator", { admin: true, publish: [">"], subscribe: [">"] }) });
  writer = await backend();
  other = await backend();
  const page = await bundledPage(app(await grant(SECRET, "anna", { subscribe: ["ai.*"] })));
  site = await serve([node.url], { chat: () => page }, ({ method }) => (method === "POST" ? writer : other).url);
  browser = await launch();
});
after(async () => {
  await browser?.close();
  await operator?.close();
  site?.close();
  for (const one of [writer, other]) one?.child.kill("SIGKILL");
  await node?.stop();
});

/** Opens a chat in a browser profile of its own. */
async function device(t, chat) {
  const { page, context } = await open(browser, `${site.url}/chat#${chat}`);
  t.after(() => context.close());
  return { page, shows: (...expected) => eventually(async () => JSON.parse(await page.textContent("output")), expected) };
}

async function ask({ page }, firstWords) {
  await page.click("#ask");
  await writer.reported("asked");
  writer.child.send({ say: firstWords });
}

test("the application has at most 15 lines besides its imports", () => {
  assert.ok(linesOf(blocks["js route.js"] + blocks["jsx chat.jsx"]) <= 15);
});

test("a reply survives a reload, and appears on a second device", async (t) => {
  const [laptop, phone] = [await device(t, "reload"), await device(t, "reload")];
  await ask(laptop, "To be, ");
  for (const one of [laptop, phone]) await one.shows("streaming", "To be, ");
  await laptop.page.reload();
  writer.child.send({ say: "or not " });
  await laptop.shows("streaming", "To be, or not ");
  writer.child.send({ say: "to be.", finish: true });
  for (const one of [laptop, phone]) await one.shows("ready", "To be, or not to be.");
});

test("Stop on either device ends the reply on both, and aborts the model", async (t) => {
  const [laptop, phone] = [await device(t, "stop"), await device(t, "stop")], replies = [];
  for (const stopping of [laptop, phone]) {
    replies.push(`Reply ${replies.length}`);
    await ask(laptop, replies.at(-1));
    for (const one of [laptop, phone]) await one.shows("streaming", ...replies);
    await stopping.page.click("#stop");
    await writer.reported("aborted");
    for (const one of [laptop, phone]) await one.shows("ready", ...replies);
  }
});

test("a reply whose writer is killed fails on both devices", async (t) => {
  // The 30 s of the guide would only make the test longer.
  await admin(operator).setRule("run.*", { end_after: "5s", inherit: true });
  const [laptop, phone] = [await device(t, "kill"), await device(t, "kill")];
  await ask(laptop, "To be");
  for (const one of [laptop, phone]) await one.shows("streaming", "To be");
  writer.child.kill("SIGKILL");
  for (const one of [laptop, phone]) await one.shows("error", "To be");
});
