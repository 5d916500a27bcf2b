// @ts-check
// A reader's project: the files that a page of the manual shows, in a temporary directory.

import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

export const ROOT = resolve(import.meta.dirname, "../..");

export class Project {
  /** Saves each block of the page that has a file name. @param {string} page @param {string} [parent] */
  constructor(page, parent = tmpdir()) {
    mkdirSync(parent, { recursive: true });
    this.dir = mkdtempSync(join(parent, "fanfare-recipes-"));
    process.once("exit", () => rmSync(this.dir, { recursive: true, force: true }));
    const blocks = readFileSync(join(ROOT, page), "utf8").matchAll(/^```\w+ ([\w-]+\.\w+)\n(.*?)^```$/gms);
    for (const [, name, text] of blocks) this.write({ [name]: text });
  }

  /** @param {string} name @returns {string} */
  read(name) {
    return readFileSync(join(this.dir, name), "utf8");
  }

  /** @param {Record<string, string>} files */
  write(files) {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(this.dir, name), text);
  }

  /** Runs a shell command, and returns its output. @param {string} command @returns {Promise<string>} */
  async run(command) {
    return (await promisify(execFile)("bash", ["-ec", command], { cwd: this.dir })).stdout;
  }
}
