// One process of the backend in docs/ai.md. Its model says the words that the test sends, and reports when it is aborted.

import { connect } from "../../src/index.js";
import { grant } from "../../src/token.js";
import { databaseIn } from "./ai-database.js";
import { SECRET } from "./closed.js";
import { blocksOf, listen } from "./node.js";

const [sdk, file, ...nodes] = process.argv.slice(2);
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

const topics = ["run.>", "ai.*"], token = () => grant(SECRET, "backend", { publish: topics, subscribe: topics, delete: topics });
globalThis.setup = { model, tools, db: databaseIn(file), isOwner: () => true, fanfare: connect(nodes, { token }) };

const asModule = (code) => `data:text/javascript,${encodeURIComponent(code).replaceAll("'", "%27")}`;
/** Returns the address of a block of the guide, or of a module that one imports. */
function resolve(name) {
  if (name === "./setup.js") return asModule("export const { db, fanfare, isOwner, model } = setup;");
  if (!name.startsWith("./")) return import.meta.resolve(name === "ai" ? sdk : name);
  const { code } = blocksOf("docs/ai.md").find(({ label }) => label === `js ${name.slice(2)}`);
  return asModule(code.replace("{ model, m", "{ model, tools: setup.tools, m").replace(/ from "(.+)";/g, (_, other) => ` from "${resolve(other)}";`));
}
const routes = await import(resolve("./route.js")), updates = await import(resolve("./update.js"));
process.on("message", ({ update: [name, ...given] = [] }) => name && updates[name](...given));

const { url } = await listen((address, init) => routes[init.method](new Request(address, init)));
process.send(url);
