// One process of the backend in docs/ai.md. Its model says the words that the test sends, and reports when it is aborted.

import { MockLanguageModelV3 } from "ai/test";
import WebSocket from "ws";
import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { SECRET } from "./closed.js";
import { blocksOf, listen } from "./node.js";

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

process.on("message", ({ say, finish }) => {
  if (say) reply.enqueue({ type: "text-delta", id: "text", delta: say });
  if (!finish) return;
  reply.enqueue({ type: "text-end", id: "text" });
  reply.enqueue({ type: "finish", finishReason: { unified: "stop" }, usage });
  reply.close();
});
process.on("disconnect", () => process.exit());

const token = () => grant(SECRET, "backend", { publish: ["run.>", "ai.*"], subscribe: ["run.>"] });
globalThis.setup = { model, fanfare: connect(process.argv[2], { token, WebSocket }) };

const asModule = (code) => `data:text/javascript,${encodeURIComponent(code).replaceAll("'", "%27")}`;
const resolve = (name) => (name === "./setup.js" ? asModule("export const { fanfare, model } = setup;") : import.meta.resolve(name));
const { code } = blocksOf("docs/ai.md").find(({ label }) => label === "js route.js");
const routes = await import(asModule(code.replace(/ from "(.+)";/g, (_, name) => ` from "${resolve(name)}";`)));

const { url } = await listen((address, init) => routes[init.method](new Request(address, init)));
process.send(url);
