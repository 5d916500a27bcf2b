#!/usr/bin/env node
// @ts-check
// Runs the binary with this process's arguments and streams, and ends as it does. The binary never outlives it.
"use strict";

const { spawn } = require("node:child_process");
const { constants } = require("node:os");

/** npm passes on the Ctrl-C that the terminal also sends to this process. Nobody presses the keys twice this fast. */
const REPEAT_MS = 100;
/** No event reports that the parent has ended, so it is polled. */
const PARENT_POLL_MS = 200;
/**
 * These commands wind down after a signal, so they get a session of their own, in which a Ctrl-C arrives only once.
 * The others end at the first one, and need the terminal's session to show their questions on /dev/tty.
 */
const DETACHED_COMMANDS = ["dev", "serve", "bench"];

/** @typedef {import("node:child_process").ChildProcess} Child */

/** @param {Error} error @returns {never} */
function fail(error) {
  console.error(`fanfare: ${error.message}`);
  process.exit(1);
}

/** @param {boolean} detached @returns {Child} */
function start(detached) {
  const { binaryPath } = require("./index.cjs");
  return spawn(binaryPath, process.argv.slice(2), { stdio: "inherit", detached }).on("error", fail);
}

/** @param {number | null} code @param {NodeJS.Signals | null} signal @returns {never} */
function exit(code, signal) {
  if (!signal) process.exit(code);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
  // Node ignores some signals, such as SIGPIPE.
  process.exit(128 + constants.signals[signal]);
}

/** The console sends its events to both processes, and Node's job object ends the child with its parent. */
function runOnWindows() {
  for (const signal of ["SIGINT", "SIGBREAK", "SIGHUP"]) process.on(signal, () => {});
  start(false).on("exit", exit);
}

function runOnUnix() {
  for (const signal of /** @type {const} */ (["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"])) {
    let last = -Infinity;
    process.on(signal, () => {
      if (performance.now() - last < REPEAT_MS) return;
      last = performance.now();
      child.kill(signal);
    });
  }
  process.on("SIGTSTP", () => {
    child.kill("SIGSTOP");
    process.kill(process.pid, "SIGSTOP");
    // This runs once the shell has resumed the job.
    child.kill("SIGCONT");
  });

  const child = start(DETACHED_COMMANDS.includes(process.argv[2] ?? ""));
  if (child.pid === undefined) return;
  // SIGKILL cannot be passed on, but it closes this pipe without a line.
  const script = `read -r line || kill -KILL ${child.pid}`;
  const guard = spawn("/bin/sh", ["-c", script], { stdio: ["pipe", "ignore", "ignore"], detached: true });
  // An image without a shell does without the guard.
  const guardEnded = new Promise((resolve) => guard.on("exit", resolve).on("error", resolve));
  child.on("exit", async (code, signal) => {
    guard.stdin.on("error", () => {}).end("\n");
    await guardEnded;
    exit(code, signal);
  });
  if (isAwaitedByNpm()) stopWithParent(child);
}

/** Every descendant of a script inherits these variables, so the script must name the command, and have no lone `&`. */
function isAwaitedByNpm() {
  const { npm_lifecycle_event: event, npm_lifecycle_script: script = "" } = process.env;
  return event === "npx" || (/(?<![\w.-])fanfare(\s|$)/.test(script) && !/(?<![&<>])&(?!&)/.test(script));
}

/** npm sends SIGTERM only to the shell in which it runs a command, and that ends without passing it on. @param {Child} child */
function stopWithParent(child) {
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(timer);
    child.kill("SIGTERM");
  }, PARENT_POLL_MS);
}

try {
  if (process.platform === "win32") runOnWindows();
  else runOnUnix();
} catch (error) {
  fail(/** @type {Error} */ (error));
}
