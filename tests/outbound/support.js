// What the tests of webhooks, push and the outbox share.

export * from "../dialects/harness.js";
export { metric } from "../dialects/operator.js";
export * from "./endpoint.js";
export * from "./operator.js";
