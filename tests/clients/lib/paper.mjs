// A paper as steps: its fenced blocks in their order, and in `<!-- … -->` what only the test does. A block
// of a kind that is not known is an error, so that none stands there unproved.
import { readFileSync } from "node:fs";

/** What a block is, by its language. */
const KINDS = new Map([
  ["sh", "run"],
  ["console", "session"],
  ["text", "seen"],
  ["json", "wire"],
  ["html", "wire"],
  ["js", "program"],
  ["python", "program"],
  ["toml", "config"],
  ["rust", "quote"],
  ["yaml", "data"],
  ["nginx", "file"],
  ["dotenv", "file"],
  ["php", "file"],
  ["page", "page"],
  ["type", "type"],
  ["act", "act"],
]);

/**
 * The steps of a paper: `{line, kind, language, options, body}`. A block with a name is a file of that name.
 * `<!-- not run: WHY -->` before a block makes it one whose commands only have to exist.
 */
export function steps(path, text = readFileSync(path, "utf8")) {
  const lines = text.split("\n");
  const all = [];
  let idle = false;
  for (let at = 0; at < lines.length; at++) {
    idle ||= /^<!-- not run: .+ -->$/.test(lines[at]);
    const open = lines[at].match(/^(```|<!-- (?!.*-->$))(\w*)(.*)$/);
    if (!open) continue;
    const [, fence, language, rest] = open;
    const begin = at + 1;
    while (++at < lines.length && lines[at] !== (fence === "```" ? "```" : "-->"));
    if (at === lines.length) throw new Error(`${path}:${begin}: a block without an end`);
    const known = KINDS.get(language);
    if (!known && !idle) throw new Error(`${path}:${begin}: nobody knows how to prove a block of \`${language}\``);
    const named = options(rest);
    const kind = idle ? "idle" : named.name && !["page", "type", "act"].includes(known) ? "file" : known;
    const step = { line: begin, end: at, kind, language, options: named, body: lines.slice(begin, at).join("\n") };
    idle = false;
    const before = all.at(-1);
    // A program in a comment that touches a block is the part of it that the page leaves out.
    if (kind === "program" && before?.kind === kind && before.end === begin - 2 && before.language === language) {
      Object.assign(before, { end: at, options: { ...before.options, ...named }, body: `${before.body}\n${step.body}` });
    } else all.push(step);
  }
  return all;
}

/** True of a paper that starts its own `fanfare dev`. */
export function startsDev(path) {
  return steps(path).some(({ kind, body }) => kind === "run" && /^(\.\/)?fanfare dev\b/m.test(body));
}

/** ` NAME key=value …` as `{name, key: value}`. */
function options(text) {
  const words = text.trim().split(/\s+/).filter(Boolean);
  const pairs = words.map((word) => (word.includes("=") ? word.split("=") : ["name", word]));
  return Object.fromEntries(pairs);
}

/**
 * The first line of `shown` that is not in `printed`, in that order, and where what is seen ends.
 * `…` is any text, a line of it alone any lines, and blanks are like any blanks.
 */
export function unseen(shown, printed, from = 0) {
  const lines = printed.split("\n");
  let at = from;
  for (const want of shown.split("\n").filter((line) => line.trim() && line.trim() !== "…")) {
    while (at < lines.length && !like(want, lines[at])) at++;
    if (at === lines.length) return { missing: want, at: from };
    at++;
  }
  return { missing: undefined, at };
}

function like(want, line) {
  const [one, other] = [want, line].map((text) => text.trim().replace(/\s+/g, " "));
  const parts = one.split("…").map((part) => part.trim());
  if (parts.length === 1) return one === other;
  if (!other.startsWith(parts[0])) return false;
  let rest = other.slice(parts[0].length);
  for (const part of parts.slice(1, -1)) {
    const found = rest.indexOf(part);
    if (found < 0) return false;
    rest = rest.slice(found + part.length);
  }
  return rest.endsWith(parts.at(-1));
}
