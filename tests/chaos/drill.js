// The recovery drill: a cluster under load is destroyed, and restored onto new nodes while its clients stay (docs/contributing/chaos.md).
// Usage: FANFARE_BIN=... node drill.js
//
// Node.js reads NODE_EXTRA_CA_CERTS only when it starts, so this makes the certificates and runs the drill as a child.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { NEW_NAMES, OLD_NAMES } from "./drill/cluster.js";

const dir = mkdtempSync(join(tmpdir(), "fanfare-drill-"));
process.once("exit", () => rmSync(dir, { recursive: true, force: true }));
execFileSync(process.env.FANFARE_BIN, ["cluster", "cert", "--cluster=shop", "--host=127.0.0.1", "--dir", dir, ...OLD_NAMES, ...NEW_NAMES], { stdio: "pipe" });

const env = { ...process.env, NODE_EXTRA_CA_CERTS: join(dir, "ca.pem") };
const child = spawn(process.execPath, [fileURLToPath(new URL("drill/story.js", import.meta.url)), dir], { env, stdio: "inherit" });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => child.kill(signal));
const [code] = await once(child, "exit");
process.exitCode = code ?? 1;
