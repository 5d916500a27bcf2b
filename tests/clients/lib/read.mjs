// Reads a paper from its first line to its last: runs its blocks, compares what it says they print,
// and looks into its pages.
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { Desk } from "./desk.mjs";
import { known } from "./known.mjs";
import { unseen, steps } from "./paper.mjs";
import { interpreter } from "./python.mjs";
import { plain, session } from "./session.mjs";
import { until } from "./until.mjs";

const SEEN = 60_000;
const CRATE = resolve(import.meta.dirname, "../../../crates/client/README.md");

/** Proves every block of a paper, or of this text in its place; gives how many there are. */
export async function read(path, cluster, text) {
  const all = steps(path, text);
  const desk = await Desk.at(cluster);
  try {
    const state = { desk, files: new Map(), ends: new Map(), last: undefined };
    for (const step of all) {
      await prove(step, state).catch((why) => {
        why.message = `line ${step.line}: ${why.message}`;
        throw why;
      });
    }
    const unused = [...state.files].filter(([, file]) => !file.used).map(([name]) => name);
    if (unused.length) throw new Error(`nothing uses ${unused}`);
    const idle = all.filter(({ kind }) => kind === "idle").length;
    return `${all.length} blocks${idle ? `, ${idle} not run but checked` : ""}`;
  } finally {
    await desk.leave();
  }
}

async function prove(step, state) {
  const { desk } = state;
  const { name, terminal } = step.options;
  switch (step.kind) {
    case "file":
      state.files.set(name, { body: step.body });
      return desk.save(name, step.body);
    case "run":
      return run(step, state);
    case "program": {
      const [file, command] = step.language === "js" ? [`line${step.line}.mjs`, "node"] : [`line${step.line}.py`, `python3 ${import.meta.dirname}/program.py`];
      desk.save(file, step.body);
      return run({ ...step, body: `${command} ${file}` }, state);
    }
    case "config":
      return run({ ...step, body: desk.config(step) }, state);
    case "idle":
      return known(step.body, (script) => desk.run(script));
    case "session":
      state.last = undefined;
      return session(step.body, desk);
    case "seen":
      return terminal ? terminalShows(step, terminal, state) : blockShows(step.body, state.last);
    case "wire":
      if (step.language === "json") parse(step.body);
      blockShows(plain(step.body), state.last && { ...state.last, stdout: plain(state.last.stdout) });
      state.last = undefined;
      return;
    case "quote":
      return quoted(step.body);
    case "data":
      interpreter();
      desk.save("data.yml", step.body);
      return run({ ...step, body: `python3 -c "import yaml; yaml.safe_load(open('data.yml'))"` }, state);
    case "page":
      return pageShows(step, state);
    case "type":
      return pageTakes(step, state);
    case "act":
      return pageActs(step, state);
  }
}

async function run(step, state) {
  const { desk } = state;
  const { terminal, at } = step.options;
  for (const [file, of] of state.files) if (step.body.includes(file)) of.used = true;
  if (/\bpython3 \S+\.py/.test(step.body)) interpreter();
  if (at === "once") return atOnce(step.body.split("\n"), desk);
  if (terminal) return desk.keep(terminal, step.body), state.ends.set(terminal, 0);
  state.last = await desk.run(step.body);
  return checkCode(step, state.last);
}

/** Types each line into a terminal of its own, and what publishes again, until every one has printed something good. */
async function atOnce(lines, desk) {
  for (const line of lines) desk.keep(line, line);
  await until("every line prints something", () => {
    for (const line of lines) if (desk.refused(line)) desk.again(line);
    const open = lines.map((line) => desk.terminals.get(line));
    for (const { script, stdout, stderr, child } of open) {
      if (child.exitCode || /"outcome":/.test(stdout)) throw new Error(`\`${script}\` fails: ${stdout}${stderr}`);
    }
    if (open.every(({ stdout }) => stdout)) return true;
    for (const { child, script, stdout } of open) if (stdout && child.exitCode === 0 && /\bpub/.test(script)) desk.again(script);
    return false;
  });
}

/** A block ends well unless it says otherwise itself. */
function checkCode(step, { code, stdout, stderr }) {
  if (code !== Number(step.options.exit ?? 0)) {
    throw new Error(`exit code ${code} of:\n${step.body}\n--- printed\n${stdout}${stderr}`);
  }
}

function blockShows(shown, last) {
  // The command could not be had, which is said already.
  if (!last) return;
  const { stdout, stderr } = last;
  const { missing } = unseen(shown, stdout);
  if (missing !== undefined) throw new Error(`the paper says \`${missing}\`, which is not in:\n${stdout}${stderr}`);
}

async function terminalShows(step, terminal, { desk, ends }) {
  const shown = desk.here(step.body);
  let result;
  await until(`terminal ${terminal} shows it`, () => {
    if (desk.refused(terminal)) {
      desk.again(terminal);
      ends.set(terminal, 0);
    }
    result = unseen(shown, desk.printed(terminal), ends.get(terminal));
    return result.missing === undefined || desk.terminals.get(terminal).closed;
  }, SEEN).catch(() => {});
  const { stdout, stderr } = desk.terminals.get(terminal);
  if (result.missing) throw new Error(`the paper says \`${result.missing}\`, which terminal ${terminal} does not print:\n${stdout}${stderr}`);
  ends.set(terminal, result.at);
}

/** `<!-- type FILE at=URL` and lines `SELECTOR = TEXT`: the text typed there, and Enter. */
async function pageTakes(step, { desk }) {
  const { name, at } = step.options;
  const tab = await desk.tab(`${at}/${name}`);
  for (const line of step.body.split("\n").filter(Boolean)) {
    const [selector, text] = line.split(" = ");
    await tab.page.fill(selector, text);
    await tab.page.press(selector, "Enter");
  }
}

/** `<!-- act FILE at=URL` and lines `click SELECTOR` or `scroll SELECTOR`: clicks the element, or scrolls it into view. */
async function pageActs(step, { desk }) {
  const { name, at } = step.options;
  const tab = await desk.tab(`${at}/${name}`);
  for (const line of step.body.split("\n").filter(Boolean)) {
    const [, action, selector] = line.match(/^(click|scroll) (.*)$/);
    const element = tab.page.locator(selector);
    await (action === "click" ? element.click() : element.evaluate((found) => found.scrollIntoView()));
  }
}

/**
 * `<!-- page FILE at=URL` and lines `SELECTOR = TEXT`: the page, opened there, comes to have such an
 * element with a text that has this in it; `SELECTOR # N`: it comes to have N of them. With `first=502`
 * a proxy answers its first request; with `with=htmx.org@2` the file is a part of a page with that script.
 */
async function pageShows(step, { desk, files }) {
  const { name, at, first, with: script } = step.options;
  const file = files.get(name);
  if (!file) throw new Error(`no file ${name}`);
  file.used = true;
  const markup = script && `<!doctype html><script src="https://cdn.jsdelivr.net/npm/${script}/dist/htmx.min.js"></script>${file.body}`;
  const tab = await desk.tab(`${at}/${name}`, Number(first), markup);
  for (const line of step.body.split("\n").filter(Boolean)) {
    const [, selector, sign, want] = line.match(/^(.*?) ([=#]) (.*)$/);
    let texts;
    await until("the page shows it", async () => {
      texts = await tab.texts(selector);
      return sign === "=" ? texts.some((text) => text.includes(want)) : texts.length === Number(want);
    }).catch(() => {
      throw new Error(`the page does not come to have \`${line}\` but ${JSON.stringify(texts)}; its console: ${tab.console.join("\n")}`);
    });
  }
}

/** JSON, as a whole or a value a line. */
function parse(text) {
  try {
    JSON.parse(text);
  } catch {
    text.split("\n").forEach((line) => JSON.parse(line));
  }
}

/** Rust is not built here: each line stands in the README of the crate, whose examples `cargo test` builds. */
function quoted(body) {
  const there = readFileSync(CRATE, "utf8").split("\n").map((line) => line.replace(/\s*\/\/.*$/, "").trim());
  for (const line of body.split("\n")) {
    if (!there.includes(line.trim())) throw new Error(`crates/client/README.md has no line \`${line}\``);
  }
}
