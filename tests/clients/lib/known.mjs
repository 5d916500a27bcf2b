// What can be said of commands without running them: the flags of `fanfare` are ones that it takes, recipes
// of `just`, packages and files of this repository exist.
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { resolve } from "node:path";

const root = resolve(import.meta.dirname, "../../..");
const read = (path) => readFileSync(`${root}/${path}`, "utf8");

/** Throws what a block names that does not exist. `run` gives the code and the output of a command. */
export async function known(block, run) {
  const plain = block.replace(/\s#\s.*$/gm, "").replace(/^\$ /gm, "").replace(/\$\((?!fanfare )[^)]*\)/g, "1");
  const lines = plain.split("\n");
  const strange = [];
  const all = (pattern) => lines.flatMap((line) => [...line.matchAll(pattern)].map(([, found]) => found));
  // `--help` at the end: whatever is wrong before it is told instead.
  const ours = all(/(?:(?:^|[(;&|]\s*|=\S* |\) )(?:\S*\/)?fanfare|cargo run .*--) ([a-z](?:'[^']*'|"[^"]*"|[^'"|>&)])*)/g).map((args) => `fanfare ${args} --help`);
  if (ours.length) {
    const { code, stdout, stderr } = await run(ours.join(" >/dev/null\n"));
    if (code !== 0) strange.push(stdout + stderr);
  }
  for (const recipe of all(/^just ([a-z]+)/g)) if (!new RegExp(`^${recipe}\\b.*:`, "m").test(read("justfile"))) strange.push(`just ${recipe}`);
  for (const path of all(/(?:^|\s)((?:\.ci|deploy|tests|clients|crates)\/[\w./-]+)/g)) if (!existsSync(`${root}/${path}`)) strange.push(path);
  const crates = ["tests", "tests/tools", ...readdirSync(`${root}/crates`).map((crate) => `crates/${crate}`)].map((crate) => read(`${crate}/Cargo.toml`));
  for (const name of all(/cargo .*?-p ([\w-]+)/g)) if (!crates.some((crate) => crate.includes(`name = "${name}"`))) strange.push(`-p ${name}`);
  if (strange.length) throw new Error(`there is no ${strange.join(", no ")}`);
}
