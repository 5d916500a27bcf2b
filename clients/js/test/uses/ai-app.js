// The application of docs/ai.md with two tools, for a version of the AI SDK: its backend processes, its page, and devices that show it.

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { grant, segment } from "../../src/token.js";
import { eventually } from "../users.js";
import { SECRET } from "./closed.js";
import { blocksOf } from "./node.js";
import { bundledPage, open } from "./site.js";

export const blocks = Object.fromEntries(blocksOf("docs/ai.md").map(({ label, code }) => [label, code]));
export const SDKS = [{ version: 6, ai: "ai-6", react: "ai-6-react" }, { version: 7, ai: "ai", react: "@ai-sdk/react" }];

export function chatPage(sdk) {
  const [imports, hooks] = blocks["jsx chat.jsx"].split("\n\n"), [moreImports, paging] = blocks["jsx older.jsx"].split("\n\n");
  return bundledPage(`${imports.replace("@ai-sdk/react", sdk.react)}
${moreImports}
import { connect } from "fanfare-client";
import { FanfareProvider } from "fanfare-client/react";
import { StrictMode, useEffect, useState } from "react";
import { createRoot } from "react-dom/client";

function Page({ id, load }) {
  const sendAutomaticallyWhen = ({ messages }) => /output|responded/.test(messages.at(-1).parts.at(-1).state);
  function onToolCall({ toolCall }) {
    localStorage.cart = Number(localStorage.cart ?? 0) + 1;
    chat.addToolOutput({ ...toolCall, output: "added" });
  }
  const [stored, setStored] = useState(), [, setLength] = useState();
  window.setStored = setStored;
  ${hooks.replace("load: true", "load, messages: stored, onToolCall, sendAutomaticallyWhen")}
  ${paging}
  useEffect(() => setLength(JSON.stringify(messages).length), [messages]);
  const texts = messages.map(({ parts }) => parts.map(({ text, state }) => text ?? (state && "<" + state + ">")).join(""));
  return <>
    <button id="ask" onClick={() => sendMessage({ text: "Well?" })}>Ask</button>
    <button id="stop" onClick={stop}>Stop</button>
    <button id="again" onClick={() => regenerate()}>Regenerate</button>
    <button id="approve" onClick={() => chat.addToolApprovalResponse({ id: messages.at(-1).parts.at(-1).approval.id, approved: true })}>Approve</button>
    {older}
    <output>{JSON.stringify([status, ...texts])}</output>
  </>;
}
const { id, token, load } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
createRoot(document.getElementById("root")).render(<StrictMode><FanfareProvider client={connect("/", { token })}><Page id={id} load={JSON.parse(load)} /></FanfareProvider></StrictMode>);`);
}

export async function startBackend(t, sdk, database, nodes) {
  const child = fork(new URL("ai-backend.js", import.meta.url), [sdk.ai, database.file, ...nodes], { execArgv: [] }), said = [];
  t.after(() => child.kill("SIGKILL"));
  const [url] = await Promise.race([once(child, "message"), once(child, "exit").then(() => assert.fail("the backend did not start"))]);
  child.on("message", (word) => said.push(word));
  const reported = (word) => eventually(() => said, [word]).then(() => said.pop());
  return { child, url, reported, replies: (what) => reported("asked").then(() => child.send(what)) };
}

/** Opens a chat in a browser profile of its own, with only the rights that the guide names. */
export async function openChat(t, browser, url, id, load = true) {
  const token = await grant(SECRET, "anna", { subscribe: [`ai.${segment(id)}`, `run.${segment(id)}.*`] });
  const device = await open(browser, `${url}/chat#${new URLSearchParams({ id, token, load })}`);
  t.after(() => device.context.close());
  return device;
}

export async function allShow(devices, ...expected) {
  for (const { page } of devices) await eventually(async () => JSON.parse(await page.textContent("output")), expected);
}
