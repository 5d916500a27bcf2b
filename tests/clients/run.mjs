// Runs the stories of `stories/` and the pages that people read against clusters of FANFARE_BIN, one after
// another, each bounded in time, and counts. Arguments: only stories whose name has one of them.
import { existsSync, readdirSync } from "node:fs";
import { resolve } from "node:path";
import { Cluster } from "./lib/cluster.mjs";
import { closeBrowser } from "./lib/page.mjs";
import { startsDev } from "./lib/paper.mjs";
import { python } from "./lib/python.mjs";
import { read } from "./lib/read.mjs";
import { ROWS } from "./pages.mjs";

const LIMIT = 360_000;
const here = import.meta.dirname;
const root = resolve(here, "../..");
const binary = resolve(process.env.FANFARE_BIN ?? `${root}/target/debug/fanfare`);
const wanted = process.argv.slice(2);

/** All stories, each in a cluster that it shares with those of its file, or of its row of pages. */
async function chapters() {
  const files = readdirSync(`${here}/stories`).sort();
  const scripts = files.filter((file) => file.endsWith(".mjs"));
  const modules = await Promise.all(scripts.map((file) => import(`./stories/${file}`)));
  const snakes = files.filter((file) => file.endsWith(".py"));
  const reading = ROWS.map((row) => row.map((page) => [`${page}: every snippet`, reader(`${root}/${page}`)]));
  return [
    ...modules.map(({ stories }) => stories),
    ...snakes.map((file) => python(`${here}/stories/${file}`)),
    ...reading.map((row) => Object.fromEntries(row)),
  ];
}

/** The story of a page. One that starts its own `fanfare dev` takes no cluster. */
function reader(path) {
  return startsDev(path) ? () => read(path, { binary }) : (cluster) => read(path, cluster);
}

async function bounded(run) {
  let timer;
  const late = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error(`not done within ${LIMIT / 1000} s`)), LIMIT);
  });
  try {
    return await Promise.race([run(), late]);
  } finally {
    clearTimeout(timer);
  }
}

async function main() {
  if (!existsSync(binary)) throw new Error(`no binary at ${binary}: build it or say FANFARE_BIN`);
  process.env.FANFARE_BIN = binary;
  const score = { passed: 0, failed: 0 };
  for (const chapter of await chapters()) {
    const mine = Object.entries(chapter).filter(([name]) => !wanted.length || wanted.some((word) => name.includes(word)));
    let cluster;
    for (const [name, story] of mine) {
      if (story.length) cluster ??= await Cluster.start(binary);
      const begun = performance.now();
      const took = () => `${((performance.now() - begun) / 1000).toFixed(1)} s`;
      try {
        const said = await bounded(() => story(cluster));
        score.passed++;
        console.log(`ok    ${name} (${said}; ${took()})`);
      } catch (why) {
        score.failed++;
        console.log(`FAIL  ${name} (${took()}): ${why.stack ?? why}\n--- log\n${cluster?.log().slice(-3000) ?? "of its own"}`);
        // What a failed story left behind is no other story's business.
        await cluster?.stop();
        cluster = undefined;
      }
    }
    await cluster?.stop();
  }
  await closeBrowser();
  console.log(`${score.passed} passed, ${score.failed} failed`);
  process.exit(score.failed || !score.passed ? 1 : 0);
}

await main();
