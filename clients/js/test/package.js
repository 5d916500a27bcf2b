// Installs the package in every way that the docs offer, and loads it in every way that applications do.
// It needs the npm registry for Jest and TypeScript 5, so it is not part of `npm test`: run `npm run test:package`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("..", import.meta.url));
const scratch = mkdtempSync(join(tmpdir(), "fanfare-package-"));
const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
const modules = Object.keys(exports).filter((path) => !path.endsWith(".json")).map((path) => `fanfare-client${path.slice(1)}`);
/** Node.js before 20.19 cannot `require` an ES module. */
const withoutRequireEsm = "--no-require-module";

const run = (cwd, command, ...args) => execFileSync(command, args, { cwd, encoding: "utf8", stdio: "pipe" });
const install = (cwd, ...args) => run(cwd, "npm", "install", "--no-audit", "--no-fund", "--loglevel=error", ...args);

/** The directory as a checkout or a release has it: nothing installed, and nothing built. */
function checkout(name) {
  for (const part of ["README.md", "package.json", "scripts", "src", "types"]) cpSync(join(root, part), join(scratch, name, part), { recursive: true });
  return join(scratch, name);
}

function application(name) {
  mkdirSync(join(scratch, name, "node_modules"), { recursive: true });
  writeFileSync(join(scratch, name, "package.json"), '{ "private": true }');
  return join(scratch, name);
}

/** Uses several modules together. An error of `presence` must be an instance of the main module's `Failure`. */
const story = `
  const { connect, Failure } = require("fanfare-client");
  const { feed } = require("fanfare-client/feed");
  const { join } = require("fanfare-client/presence");
  const { fakeServer } = require("fanfare-client/testing");
  const { grant } = require("fanfare-client/token");
  async function story() {
    const server = fakeServer();
    const client = connect("http://fake", { ...server.options, token: await grant("s".repeat(32), "anna") });
    const list = feed(client, "news");
    list.subscribe(() => {});
    await client.publish("news", new Uint8Array([1, 2]));
    await server.settled();
    const [{ by, data }] = list.get().rows;
    await client.close();
    return [by, ...data, await join(client, "news").ready.catch((error) => error instanceof Failure)].join(" ");
  }
`;
const tell = (app, ...flags) => run(app, process.execPath, ...flags, "--eval", `${story}; story().then(console.log)`);

let packed;
before(() => {
  const tarball = run(scratch, "npm", "pack", "--silent", checkout("to-pack")).trim();
  packed = application("packed");
  install(packed, join(scratch, tarball), "jest@30", "typescript@5");
  // Every application below finds these in its parent directory.
  mkdirSync(join(scratch, "node_modules/@types"), { recursive: true });
  for (const name of ["react", "@types/react"]) symlinkSync(join(root, "node_modules", name), join(scratch, "node_modules", name));
});
after(() => rmSync(scratch, { recursive: true, force: true }));

test("require() gives every export of every module, without require(esm)", () => {
  const names = (load) => `Promise.all(${JSON.stringify(modules)}.map(async (name) => Object.keys(${load}).sort())).then(console.log)`;
  assert.equal(run(packed, process.execPath, withoutRequireEsm, "--eval", names("require(name)")), run(packed, process.execPath, "--eval", names("await import(name)")));
  assert.equal(tell(packed, withoutRequireEsm), "anna 1 2 true\n");
});

test("Jest loads it with default settings", () => {
  writeFileSync(join(packed, "client.test.js"), `${story}
    test.each(${JSON.stringify(modules)})("%s loads", (name) => expect(Object.keys(require(name))).not.toEqual([]));
    test("the modules work together", async () => expect(await story()).toBe("anna 1 2 true"), 60_000);`);
  run(packed, process.execPath, "node_modules/jest/bin/jest.js");
});

// TypeScript 7 has no `node10` resolution, but applications on older versions still use it.
for (const [version, module, resolution] of [[5, "commonjs", "node10"], [5, "node16", "node16"], [7, "node16", "node16"]]) {
  test(`TypeScript ${version} finds the types of every module with ${resolution} resolution`, () => {
    const imports = modules.map((name, index) => `import * as m${index} from "${name}";\n`).join("");
    writeFileSync(join(packed, "app.ts"), `${imports}import { feed } from "fanfare-client/feed";\nfeed(m0.connect(), "news").get().rows.length;\n`);
    const options = ["--strict", "--noEmit", "--skipDefaultLibCheck", "--target", "es2022", "--types", "react", "--module", module, "--moduleResolution", resolution];
    run(packed, process.execPath, join(version === 5 ? packed : root, "node_modules/typescript/bin/tsc"), ...options, "app.ts");
  });
}

test("installing the directory builds CommonJS", () => {
  const app = application("copied");
  install(app, "--install-links", checkout("to-copy"));
  assert.equal(tell(app, withoutRequireEsm), "anna 1 2 true\n");
});

test("a bare symlink works without a build", () => {
  const app = application("linked");
  symlinkSync(checkout("to-link"), join(app, "node_modules/fanfare-client"));
  run(app, process.execPath, "--input-type=module", "--eval", modules.map((name) => `import "${name}";`).join(""));
  assert.equal(tell(app), "anna 1 2 true\n");
});
