// A way to a node that a test can break: it cuts, falls silent, or answers some paths as a proxy does.

import { connect, createServer } from "node:net";

const PROXY = "HTTP/1.1 502 Bad Gateway\r\ncontent-type: text/html\r\ncontent-length: 16\r\nconnection: close\r\n\r\n<h1>sorry</h1>\r\n";

/** @param {string} url The node's. */
export async function relay(url) {
  const { hostname, port } = new URL(url), open = new Set();
  let blocked;
  const server = createServer((near) => {
    const far = connect(Number(port), hostname), pair = { near, far };
    const end = () => {
      open.delete(pair);
      near.destroy();
      far.destroy();
    };
    open.add(pair);
    near.on("data", (bytes) => {
      if (blocked?.test(bytes.toString("latin1").split("\r\n", 1)[0])) near.end(PROXY);
      else if (!pair.silent) far.write(bytes);
    });
    far.on("data", (bytes) => pair.silent || near.write(bytes));
    for (const side of [near, far]) side.on("error", end).on("close", end);
  });
  await new Promise((done) => server.listen(0, "127.0.0.1", done));
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    open: () => open.size,
    /** Breaks what is open, as a reset does. */
    cut() {
      for (const { near, far } of open) {
        near.resetAndDestroy();
        far.destroy();
      }
    },
    /** Lets what is open fall silent; what is opened later works. */
    stall() {
      for (const pair of open) pair.silent = true;
    },
    /** Answers requests whose first line matches as a proxy without a server does. */
    block(pattern) {
      blocked = pattern;
    },
    close() {
      for (const { near } of open) near.destroy();
      return new Promise((done) => server.close(done));
    },
  };
}
