// One process of the backend in docs/ai.md. Its model says the words that the test sends, and reports when it is aborted.

import WebSocket from "ws";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { SECRET } from "./closed.js";
import { blocksOf, listen } from "./node.js";

const [sdk, ...nodes] = process.argv.slice(2);
const { MockLanguageModelV3 } = await import(`${sdk}/test`), { jsonSchema } = await import(sdk);
const inputSchema = jsonSchema({ type: "object" });
const tools = { addToCart: { inputSchema }, pay: { inputSchema, needsApproval: true, execute: async () => "paid" } };
const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
let reply;

const model = new MockLanguageModelV3({
  doStream: async ({ abortSignal }) => ({
    stream: new ReadableStream({
      start(controller) {
        reply = controller;
        controller.enqueue({ type: "text-start", id: "text" });
        // A provider's request fails in this way.
        abortSignal.addEventListener("abort", () => {
          controller.error(abortSignal.reason);
          process.send("aborted");
        });
        process.send("asked");
      },
    }),
  }),
});

process.on("message", ({ say, call, finish }) => {
  if (say) reply.enqueue({ type: "text-delta", id: "text", delta: say });
  if (!finish) return;
  reply.enqueue({ type: "text-end", id: "text" });
  if (call) reply.enqueue({ type: "tool-call", toolCallId: call, toolName: call, input: "{}" });
  reply.enqueue({ type: "finish", finishReason: { unified: call ? "tool-calls" : "stop" }, usage });
  reply.close();
});
process.on("disconnect", () => process.exit());

const token = () => grant(SECRET, "backend", { publish: ["run.>", "ai.*"], subscribe: ["run.>", "ai.*"] });
globalThis.setup = { model, tools, fanfare: connect(nodes, { token, WebSocket }) };

const asModule = (code) => `data:text/javascript,${encodeURIComponent(code).replaceAll("'", "%27")}`;
const resolve = (name) => (name === "./setup.js" ? asModule("export const { fanfare, model } = setup;") : import.meta.resolve(name === "ai" ? sdk : name));
const { code } = blocksOf("docs/ai.md").find(({ label }) => label === "js route.js");
const routes = await import(asModule(code.replace("{ model,", "{ model, tools: setup.tools,").replace(/ from "(.+)";/g, (_, name) => ` from "${resolve(name)}";`)));

const { url } = await listen((address, init) => routes[init.method](new Request(address, init)));
process.send(url);
