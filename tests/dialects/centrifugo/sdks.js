// The Python and Rust SDKs.

import assert from "node:assert/strict";
import { it } from "node:test";
import { program } from "../harness.js";
import { API_KEY, ENV, FORMATS, endpoint, publish, python, sign, unique } from "./client.js";

export function otherSdks({ nodes: [n1, n2], edge }) {
  it("centrifuge-python and cent use every command, in both formats", async (t) => {
    const output = await python(t, "features", endpoint(edge), `${n1.url}/api`, API_KEY, ENV.FANFARE_CENTRIFUGO__SECRET).succeeds();
    assert.deepEqual(output.map(({ format }) => format), FORMATS);
  });

  for (const format of FORMATS) {
    it(`tokio-centrifuge subscribes and publishes with ${format}`, async (t) => {
      const channel = unique();
      const client = program(t, process.env.CENTRIFUGE_RS, [`${endpoint(n2)}?format=${format}`, sign({ sub: "anna" }), channel]);
      assert.deepEqual(await client.next(), { offset: 1, data: { from: "rust" }, user: "anna" });
      await publish(n1, channel, [2]);
      assert.deepEqual(await client.next(), { offset: 2, data: [2], user: null });
    });
  }
}
