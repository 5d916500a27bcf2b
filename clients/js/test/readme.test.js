// The examples of the README do what it says. Each runs as a program of its own, after the lines that it continues,
// against the node in memory instead of the one at port 8080.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { transform } from "esbuild";

const run = promisify(execFile);
const cwd = fileURLToPath(new URL("..", import.meta.url));
const text = readFileSync(new URL("../README.md", import.meta.url), "utf8");
const examples = [...text.matchAll(/^```(jsx?)\n([^]+?)^```$/gm)].map(([, language, code]) => ({ language, code }));

const before = `import * as testing from "fanfare-client/testing";
const node = testing.fakeServer({ rules: { "run.>": { end_after: "30s" }, "board.*": { state: "shared" } } });
Object.assign(globalThis, node.options);
`;
const start = `import { connect } from "fanfare-client";
const fanfare = connect("http://127.0.0.1:8080");
`;
/** Once all has arrived, and what shows it has had its turn. */
const after = `
await node.settled();
await new Promise((done) => setImmediate(done));
process.exit();`;

/** What an example prints. It is found by a part of its text. */
const prints = {
  'publish("news", "hello")': "hello\n",
  "await chat.ready": "hi\n",
  "score.1": "{ home: 2, away: 1 }\n",
  "fanfare.open": "To \nbe\ndone\n",
  "author: user": /^(anna\n)+$/,
  "state(fanfare": /^\n+card-3=done\ncard-3=done votes=1\nvotes=1\n1\n$/,
  "fanfare.stream": "To be",
  "publishMany": "10000\n",
  "refreshToken": "no gap\n",
  "const { position }": "",
  "fanfare.history": "",
  "feed(fanfare": /^\[\]\n\[ 'hi: sending' \]\n(\[ 'hi: sent' \]\n)+$/,
  "members(fanfare": "here: Anna\nhere: Anna K.\n1\n",
  "await grant": "",
  "/push-token": "",
  "server.cut()": "still here\n",
};

for (const { code } of examples.filter(({ language }) => language === "js")) {
  const part = Object.keys(prints).find((one) => code.includes(one));
  test(`the example with ${part}`, async () => {
    assert.ok(part, `nothing says what this example prints:\n${code}`);
    const script = before + (code.includes("const fanfare =") ? "" : start) + code + after;
    const { stdout, stderr } = await run(process.execPath, ["--input-type=module", "--eval", script], { cwd });
    assert.equal(stderr, "");
    if (typeof prints[part] === "string") assert.equal(stdout, prints[part]);
    else assert.match(stdout, prints[part]);
  });
}

test("the examples in React render, whatever users have published", async () => {
  const code = examples.filter(({ language }) => language === "jsx").map(({ code }) => code).join("");
  const built = await transform(code, { loader: "jsx", jsx: "automatic" });
  const script = `${before}${built.code}
import { renderToString } from "react-dom/server";
import { createElement } from "react";
console.log(renderToString(createElement(App)));
console.log(renderToString(createElement(FanfareProvider, { client: fanfare }, createElement(Online, { me: "anna" }))));
const rows = [null, 7, { text: {} }, { who: "ben", text: "hi" }].map((data) => ({ type: "message", state: "sent", by: "anna", data }));
console.log(rows.map((row) => renderToString(createElement(Line, { row }))).join("").replaceAll("<!-- -->", ""));`;
  const { stdout } = await run(process.execPath, ["--input-type=module", "--eval", script], { cwd });
  assert.equal(stdout, '<form><input name="text"/></form>\n<p>0 here: </p>\n<p>anna: hi</p>\n');
});
