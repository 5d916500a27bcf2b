// The size of the core as a page loads it: bundled, minified and compressed. Fails above the budget, or if the README has
// another figure.

import { build } from "esbuild";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { minify } from "terser";

const BUDGET = 19_400;

const { outputFiles: [file], metafile } = await build({
  entryPoints: [fileURLToPath(new URL("../src/index.js", import.meta.url))],
  bundle: true, format: "esm", target: "es2022", write: false, metafile: true,
});
const { code } = await minify(file.text, { module: true, compress: { passes: 3 } });
const total = gzipSync(code, { level: 9 }).length;
const [{ inputs }] = Object.values(metafile.outputs), all = Object.values(inputs).reduce((sum, { bytesInOutput }) => sum + bytesInOutput, 0);
for (const [path, { bytesInOutput }] of Object.entries(inputs)) {
  console.log(`${String(Math.round((total * bytesInOutput) / all)).padStart(6)}  ${path.split("/").pop()}`);
}
console.log(`${String(total).padStart(6)}  of ${BUDGET} bytes`);
if (total > BUDGET) process.exitCode = 1;

const documented = /The main module is (\d+) kB/.exec(readFileSync(new URL("../README.md", import.meta.url), "utf8"))?.[1];
if (Number(documented) !== Math.round(total / 1000)) {
  console.log(`the README says ${documented} kB, but it is ${Math.round(total / 1000)} kB`);
  process.exitCode = 1;
}
