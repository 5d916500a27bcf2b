// Brings the page to life: nodes, stories, picture, publisher, figures. Runs before htmx begins.

import { at, put } from "./say.js";
import { Nodes } from "./nodes.js";
import { Picture } from "./picture.js";
import { Publisher } from "./publish.js";
import { figures } from "./figures.js";
import { bell } from "./bell.js";
import { score } from "./score.js";
import { chat } from "./chat.js";
import { invite } from "./here.js";
import { offerPush } from "./push.js";
import { offerReply } from "./reply.js";
import { track } from "./track.js";

// `fanfare dev` moves all ports by the same offset.
const OPS_ABOVE_EDGE = 9100 - 8080;

const nodes = new Nodes(["bell", "score", "chat", "track"].map((name) => `demo.${name}`));
const stories = [bell, score, chat, track].map((make) => make(nodes));
new Picture(nodes, stories);
const publisher = new Publisher(nodes, stories);
figures(stories);

// The command names a node that is up.
const command = () => {
  const base = (nodes.up()[0] ?? nodes.list[0])?.base ?? location.origin;
  put(at("curl"), `curl '${base}/v1/publish?topic=demo.chat' -d 'hello'`);
  put(at("snippet"), `import { connect } from "${base}/v1/client/index.js";

const client = connect(${JSON.stringify(nodes.list.map((node) => node.base)).replaceAll(",", ", ")});
client.subscribe("demo.chat", ({ data }) => console.log(data));`);
  // The operator port listens only on loopback.
  const { hostname, port } = new URL(base);
  at("console").href = `http://${hostname}:${Number(port) + OPS_ABOVE_EDGE}/console`;
  at("console").hidden = !["127.0.0.1", "localhost"].includes(hostname);
};
nodes.addEventListener("change", command);
command();
at("copy").addEventListener("click", async () => {
  try {
    await navigator.clipboard.writeText(at("curl").textContent);
    put(at("copy"), "Copied");
  } catch {
    getSelection().selectAllChildren(at("curl"));
    put(at("copy"), "Selected");
  }
  setTimeout(() => put(at("copy"), "Copy"), 1500);
});

// The first story is connected to the node that served the page, the others on those after it.
const here = () => nodes.list.find((node) => node.base === location.origin) ?? nodes.list[0];
const begin = () => {
  if (nodes.list.length === 0) return;
  nodes.removeEventListener("change", begin);
  let number = here().number;
  for (const story of stories) {
    story.start(number);
    number = nodes.next(number);
  }
  invite(nodes, "demo.chat");
  offerPush(nodes.list.map(({ base }) => base));
  offerReply(nodes.list.map(({ base }) => base));
  publisher.begin();
};
nodes.addEventListener("change", begin);
void nodes.watch();
