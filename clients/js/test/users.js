// An application's side of tokens for tests: who is signed in, what each user may do, and a client that asks for it.

import assert from "node:assert/strict";
import { connect } from "../src/index.js";
import { grant } from "../src/token.js";

const SECRET = "0123456789abcdef0123456789abcdef";
let issued = 0;

/** Waits until `read()` returns `expected`. */
export async function eventually(read, expected) {
  for (const end = Date.now() + 30_000; ; ) {
    try {
      return assert.deepEqual(await read(), expected);
    } catch (error) {
      if (Date.now() > end) throw error;
    }
    await new Promise((done) => setTimeout(done, 5));
  }
}

/** A client whose tokens follow `user` and `rooms`, which the test may change. Each token differs from the one before. */
export function session(t, server, { user, rooms, url = "http://fake", ...options }) {
  const app = { user, rooms, calls: 0 };
  const token = () => {
    app.calls += 1;
    issued += 1;
    return app.user && grant(SECRET, app.user, { subscribe: ["news", ...app.rooms], publish: app.rooms, presence: app.rooms }, 900 + issued);
  };
  app.client = connect(url, { ...server.options, token, ...options });
  /** Changes the user or the rooms, and tells the client. */
  app.change = (changes) => Object.assign(app, changes).client.refreshToken();
  t.after(() => app.client.close());
  return app;
}
