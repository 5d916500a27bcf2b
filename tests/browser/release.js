// Marks the fault tests that run only before a release, with FULL=1, to keep the checks of a merge short.

import { test } from "node:test";

/**
 * Declares such a test. Without FULL=1 it says that the test is left out.
 * @type {(name: string, body: (t: import("node:test").TestContext) => Promise<void>) => unknown}
 */
export const releaseTest = process.env.FULL ? test : (name) => console.log(`left for FULL=1: ${name}`);
