// Chromium's own EventSource on a topic that ends, in a page without any library.

import assert from "node:assert/strict";
import { page } from "../lib/htmx.mjs";
import { until } from "../lib/until.mjs";

const MARKUP = `<script>
  const source = new EventSource("/v1/sse?topic=ending.chromium&from=earliest"), seen = [];
  source.onmessage = ({ data }) => seen.push(JSON.parse(data).data);
  source.addEventListener("$unsubscribed", ({ data }) => seen.push(JSON.parse(data).end));
  source.addEventListener("error", () => seen.push(source.readyState === EventSource.CLOSED ? "closed" : "reconnecting"));
</script>`;

export const stories = {
  async "ends: Chromium's EventSource closes after one more request"(cluster) {
    await cluster.cli("topic", "set", "ending.*", "--end-after", "1h");
    await cluster.cli("pub", "ending.chromium", "first");
    return page(cluster, MARKUP, async ({ page: tab }) => {
      const hasSeen = (what) => until(what, async () => (await tab.evaluate("seen")).includes(what));
      await hasSeen("first");
      await cluster.cli("pub", "ending.chromium", "last", "--end", "done");
      await hasSeen("closed");
      const seen = await tab.evaluate("seen");
      assert.deepEqual(seen, ["first", "last", "done", "reconnecting", "closed"]);
      return seen.join(", ");
    });
  },
};
