// The commands of docs/inbox.md, typed into one shell. Its code is quoted from an example, which has its own tests.
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { Desk } from "../lib/desk.mjs";
import { until } from "../lib/until.mjs";

const root = resolve(import.meta.dirname, "../../..");

export const stories = {
  "docs/inbox.md: a cluster with authentication, and a node that is killed": async ({ binary }) => {
    const desk = await Desk.at({ binary });
    try {
      return await use(desk);
    } catch (why) {
      why.message += `\n--- the shell\n${desk.printed("shell")}`;
      throw why;
    } finally {
      await desk.leave();
    }
  },
};

async function use(desk) {
  const blocks = readFileSync(`${root}/docs/inbox.md`, "utf8").matchAll(/^```sh\n([^]+?)\n```$/gm);
  desk.keep("shell", "exec bash 2>&1");
  for (const [, block] of blocks) await type(desk, block);
  if (!desk.printed("shell").includes("t.acme.user.anna.inbox hello")) throw new Error("Anna does not get her notification");
  return strangers(desk);
}

/** Types a block into the shell and waits until it is done. */
async function type(desk, block) {
  const shell = desk.terminals.get("shell");
  const mark = `done ${shell.stdout.length}`;
  shell.child.stdin.write(`${desk.here(block)}\necho "${mark} $?"\n`);
  await until("the shell is done", () => shell.stdout.includes(mark), 90_000);
  if (!shell.stdout.includes(`${mark} 0\n`)) throw new Error(`it fails:\n${block}`);
}

/** Nobody without a token reads a notification, and nobody reads another user's. */
async function strangers(desk) {
  const url = desk.here("http://127.0.0.1:8081/v1/poll?topic=t.acme.user.anna.inbox");
  await type(desk, "echo \"token $(fanfare token issue ben --subscribe 't.acme.user.ben.>')\"");
  const [, token] = /^token (\S+)$/m.exec(desk.printed("shell"));
  const [stranger, ben] = [await fetch(url), await fetch(url, { headers: { Authorization: `Bearer ${token}` } })];
  if (stranger.status !== 401 || ben.status !== 403) throw new Error(`strangers get ${stranger.status}, others ${ben.status}`);
  return "strangers get 401, other users 403";
}
