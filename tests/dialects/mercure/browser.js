// Subscribers in Chromium, on a page whose origin is not the hub's.

import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { after } from "node:test";
import { closeBrowser, started } from "../../clients/lib/page.mjs";
import { EVENT_TYPES, Events } from "./hub.js";

const MODULES = `${import.meta.dirname}/../node_modules`;

/** Serves an empty page and the two libraries. */
async function serve({ url }, response) {
  const module = /^\/(index|fetch|parse)$/.test(url) && `@microsoft/fetch-event-source/lib/esm${url}.js`;
  const script = url === "/polyfill" ? "event-source-polyfill/src/eventsource.js" : module;
  response.setHeader("Content-Type", script ? "text/javascript" : "text/html");
  response.end(script ? await readFile(`${MODULES}/${script}`) : '<!doctype html><script src="/polyfill"></script>');
}

/** Runs in the page. */
async function listen({ index, library, url, headers, types }) {
  if (library === "fetch-event-source") {
    const { fetchEventSource } = await import("/index");
    const onmessage = ({ event, id, data }) => data && window.report(index, { type: event || "message", id, data });
    fetchEventSource(url, { headers, openWhenHidden: true, onmessage });
    return;
  }
  const source = new window[library](url, { withCredentials: true, headers });
  for (const type of types) source.addEventListener(type, ({ data, lastEventId: id }) => window.report(index, { type, id, data }));
}

/** Starts the site and the browser. `env` allows the site's origin. */
export async function startBrowser() {
  const site = createServer(serve).listen(0, "127.0.0.1").unref();
  await once(site, "listening");
  const origin = `http://127.0.0.1:${site.address().port}`;
  const browser = await started();
  after(closeBrowser);
  return {
    origin,
    env: { FANFARE_EDGE__ALLOWED_ORIGINS: origin },

    async open(t) {
      const page = await browser.newPage();
      t.after(() => page.close());
      const inboxes = [];
      await page.exposeFunction("report", (index, event) => inboxes[index].push(event));
      await page.goto(origin, { timeout: 120_000 });
      return {
        page,
        async subscribe(library, url, headers = {}) {
          const index = inboxes.push(new Events()) - 1;
          await page.evaluate(listen, { index, library, url, headers, types: [...EVENT_TYPES, "error"] });
          return inboxes[index];
        },
      };
    },
  };
}
