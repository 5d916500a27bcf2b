// The CommonJS build uses no compiler. If it misses an export, such as the second name of a declaration, the import is `undefined`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { build } from "esbuild";

test("the CommonJS build has every export, also of internal modules", async (t) => {
  const copy = mkdtempSync(join(tmpdir(), "fanfare-commonjs-"));
  t.after(() => rmSync(copy, { recursive: true }));
  for (const part of ["package.json", "scripts", "src", "types"]) cpSync(new URL(`../${part}`, import.meta.url), join(copy, part), { recursive: true });
  execFileSync(process.execPath, ["scripts/commonjs.js"], { cwd: copy });

  const entryPoints = readdirSync(join(copy, "src"), { recursive: true }).filter((name) => name.endsWith(".js")).map((name) => `src/${name}`);
  const { metafile } = await build({ absWorkingDir: copy, entryPoints, outdir: "cjs", format: "esm", write: false, metafile: true });
  const missing = Object.entries(metafile.outputs).flatMap(([path, { exports }]) => {
    const built = readFileSync(join(copy, path), "utf8");
    return exports.filter((name) => !built.includes(`\nexports.${name} = `)).map((name) => `${path}: ${name}`);
  });
  assert.deepEqual(missing, []);
});
