// Prints the items of a topic with a released JavaScript library, and the code of a failure.
// Usage: node reader.mjs LIBRARY TOPIC TRANSPORT URL

import { createRequire } from "node:module";
import { join } from "node:path";

const [library, topic, transport, url] = process.argv.slice(2);
const { connect } = await import(join(library, "src/index.js"));
const WebSocket = createRequire(join(library, "package.json"))("ws");
// The library logs an error as an object, which would take many lines.
console.error = (...parts) => process.stderr.write(`${parts.map((part) => part?.code ?? part).join(" ")}\n`);
const client = connect(url, { transports: [transport], WebSocket });
const print = (item) => console.log(JSON.stringify(item));
await client.subscribe(topic, print, { from: "earliest", gap: print }).done;
