// Lets the libraries of a release read topics that end and a topic with state, on a cluster of FANFARE_BIN.
// Usage: node run.mjs CLIENTS PYTHON   for the JavaScript and Python libraries in the release's folder `clients`
//        node run.mjs BINARY           for the Rust library, in the release's `fanfare`

import { Cluster } from "../lib/cluster.mjs";
import { javascript, python, rust } from "./libraries.mjs";
import { verify } from "./story.mjs";

const [path, interpreter] = process.argv.slice(2);
const libraries = interpreter ? [javascript(path), python(path, interpreter)] : [rust(path)];
const cluster = await Cluster.start(process.env.FANFARE_BIN);
try {
  await cluster.cli("topic", "set", "run.*", "--end-after", "1h");
  await cluster.cli("topic", "set", "board.*", "--state", "shared");
  const readers = await verify({ edge: cluster.edge(1), grpc: cluster.grpc(1) }, libraries);
  console.log(`${libraries.map(({ name }) => name).join(" and ")}: ${readers} readers of ends and state passed`);
} finally {
  await cluster.stop();
}
