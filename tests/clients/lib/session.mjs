// A session in a terminal as the protocol's page shows it: `$ COMMAND` and what comes back, frames as `> ` and
// `< `. The page's newest message is `7-42`, and `C42` the cursor after it: here they are those of the newest one.
import { unseen } from "./paper.mjs";
import { until } from "./until.mjs";

/** What no test waits for. */
const REST = /# (the leader dies|eight days later)$|then Close 1012/;
const NEWEST = 42;

/** Proves each command of a session by what it prints. */
export async function session(body, desk) {
  const poll = `${desk.here("http://127.0.0.1:8080")}/v1/poll?topic=news`;
  // A node that has just started refuses for a moment.
  const ask = (from) => until("the head of news", async () => {
    const answer = await (await fetch(`${poll}&from=${from}&limit=1`)).json();
    return answer.topics && answer;
  });
  const [epoch, head] = (await ask("latest")).topics.news.head.split("-");
  const position = (offset) => `${epoch}-${Number(head) - NEWEST + Number(offset)}`;
  const ours = (text) => text.replace(/\b7-(\d+)/g, (_, offset) => position(offset));
  let tag = "";
  for (const part of body.split(/^\$ /m).filter((part) => part && !REST.test(part.split("\n")[0]))) {
    const [typed, ...shown] = part.split("\n").filter((line) => !REST.test(line));
    let command = ours(typed.replace(/^curl /, "curl -si ").replace(/W\/"[^"]*"/, tag).replace(/AQ[\w-]+/, "C42"));
    for (const [name, offset] of command.matchAll(/\bC(\d+)\b/g)) {
      command = command.replace(name, (await ask(position(offset - 1))).cursor);
    }
    desk.keep("session", command);
    const frames = shown.filter((line) => line.startsWith("> ")).map((line) => ours(line.slice(2)));
    if (frames.length) desk.terminals.get("session").child.stdin.write(`${frames.join("\n")}\n`);
    // Far to the right the page explains a line.
    const want = shown.filter((line) => !line.startsWith("> ")).map((line) => plain(line.replace(/^< /, "").replace(/\s{4,}.*$/, "")));
    const missing = () => {
      const printed = plain(desk.printed("session"));
      // The answers to several frames come in any order.
      return frames.length ? want.find((line) => unseen(line, printed).missing) : unseen(want.join("\n"), printed).missing;
    };
    await until(typed, () => !missing(), 30_000).catch(() => {
      throw new Error(`\`${typed}\` does not print \`${missing()}\` but\n${plain(desk.printed("session"))}`);
    });
    tag = desk.printed("session").match(/^etag: (.*)$/im)?.[1] ?? tag;
  }
}

/** A text without what differs from one run to the next. */
export function plain(text) {
  return text
    .replace(/\r/g, "")
    .replace(/^HTTP\/\S+ (\d+).*$/gm, "$1")
    .replace(/^(\d{3}) (?=\S)/gm, "$1\n")
    .replace(/^[A-Za-z-]+(?=: )/gm, (name) => name.toLowerCase())
    .replace(/"[\d-]+T[\d:.]+Z"/g, '"…"')
    .replace(/\bAQ[\w-]{16,}|\bC\d+\b/g, "CURSOR")
    .replace(/\b\d+-\d+\b/g, "POSITION")
    .replace(/W\/"[^"]*"/g, "TAG")
    .replace(/(retry: |"(?:remaining_ms|retry_after_ms|epoch|offset|remainingMs)":)"?\d+"?/g, "$1N")
    .replace(/"session":"[^"]*"/g, '"session":"…"');
}
