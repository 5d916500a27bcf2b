// Writes cjs/: the modules of src/ as CommonJS, one file each, and a copy of their types.
//
// npm runs this when it packs or installs the directory, and does not install development dependencies for that. So this
// uses no compiler. It rewrites the few forms of `import` and `export` that src/ has, line for line, and fails on any other.

import { existsSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { compileFunction } from "node:vm";

const root = fileURLToPath(new URL("..", import.meta.url));

/** The pairs of `a, b as c`. @param {string} list */
const pairs = (list) => list.split(",").map((item) => item.trim().split(/\s+as\s+/)).filter(([name]) => name);

/** @param {string} source @param {string} filename */
function convert(source, filename) {
  /** The expression for each exported name. @type {Map<string, string>} */
  const exported = new Map();
  const body = source
    .replace(/^import \{([^}]*)\} from ("[^"]+");/gm, (_, names, path) => `const {${names.replace(/\s+as\s+/g, ": ")}} = require(${path});`)
    .replace(/^export \{([^}]*)\}(?: from ("[^"]+"))?;/gm, (statement, names, path) => {
      for (const [name, alias = name] of pairs(names)) exported.set(alias, path ? `require(${path}).${name}` : name);
      return statement.replace(/[^\n]/g, "");
    })
    .replace(/^export ((?:const|class|(?:async )?function\*?) ([\w$]+))/gm, (_, declaration, name) => {
      exported.set(name, name);
      return declaration;
    });
  const assignments = [...exported].map(([name, value]) => `exports.${name} = ${value};\n`).join("");
  const code = `"use strict"; ${body}\nObject.defineProperty(exports, "__esModule", { value: true });\n${assignments}`;
  // Any module syntax that is left is a syntax error here.
  compileFunction(code, ["exports", "require"], { filename });
  return code;
}

/** @param {string} folder @param {string} ending */
const filesIn = (folder, ending) => readdirSync(join(root, folder), { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(ending));
/** @param {string[]} path */
const read = (...path) => readFileSync(join(root, ...path), "utf8");

const files = new Map([["package.json", '{ "type": "commonjs", "sideEffects": false }\n']]);
for (const name of filesIn("src", ".js")) files.set(name, convert(read("src", name), join("src", name)));
for (const name of filesIn("types", ".d.ts")) files.set(name, read("types", name));

try {
  // Another npm may be packing this directory, so files are replaced whole, and only if they have changed.
  for (const [name, text] of files) {
    const path = join(root, "cjs", name);
    if (existsSync(path) && read("cjs", name) === text) continue;
    mkdirSync(dirname(path), { recursive: true });
    const temporary = join(dirname(path), `._${process.pid}`);
    writeFileSync(temporary, text);
    renameSync(temporary, path);
  }
  for (const name of [...filesIn("cjs", ".js"), ...filesIn("cjs", ".d.ts")]) if (!files.has(name)) rmSync(join(root, "cjs", name), { force: true });
} catch (/** @type {any} */ error) {
  if (!["EACCES", "EPERM", "EROFS"].includes(error.code)) throw error;
  // The ES modules need no build, so this must not fail an installation.
  console.warn(`fanfare-client: the CommonJS build was not written (${error.message}). To use require(), install from a writable copy.`);
}
