// The size of the core as a page loads it: bundled, minified and compressed. Fails above the budget.

import { build } from "esbuild";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { minify } from "terser";

const BUDGET = 7_360;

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
