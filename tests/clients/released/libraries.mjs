// How to start a reader of each released library.

import { join } from "node:path";

/** @typedef {import("./story.mjs").Library} Library */

/**
 * The JavaScript libraries of ebf37a7c and 572365dc set a timer with a negative delay if a deadline passes while they wait
 * for the CPU. The timer works, but Node's warning would count as an error of the reader.
 */
const NODE_FLAGS = ["--disable-warning=TimeoutNegativeWarning"];

/** @param {string} clients The folder `clients` of the release, with its npm packages. @returns {Library} */
export const javascript = (clients) => ({
  name: "JavaScript",
  transports: ["ws", "sse", "poll"],
  command: (...args) => [process.execPath, ...NODE_FLAGS, join(import.meta.dirname, "reader.mjs"), join(clients, "js"), ...args],
});

/** @param {string} clients @param {string} interpreter One that has the library's dependencies. @returns {Library} */
export const python = (clients, interpreter) => ({
  name: "Python",
  transports: ["ws", "poll"],
  command: (...args) => [interpreter, join(import.meta.dirname, "reader.py"), ...args],
  env: { PYTHONPATH: join(clients, "python") },
});

/** A release's `fanfare sub` prints what the `Subscriber` of its Rust library returns. @param {string} binary @returns {Library} */
export const rust = (binary) => ({
  name: "Rust",
  transports: ["ws", "sse", "longpoll", "poll", "tail", "grpc"],
  command: (topic, transport, url) => [binary, "sub", topic, "--from", "earliest", "--json", "--transport", transport, "--url", url, "--grpc", url],
});
