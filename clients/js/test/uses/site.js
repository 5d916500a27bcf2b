// A small web site for the tests: pages, the client's files as they are, and the nodes behind the same address, as a
// balancer offers them. And the browser that opens it.

import { build } from "esbuild";
import { existsSync, readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { connect } from "node:net";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";

const here = fileURLToPath(new URL(".", import.meta.url));
const sources = join(here, "../../src");
const imports = Object.fromEntries(["", "/feed", "/poll", "/presence", "/tabs", "/devtools", "/testing"].map((name) => [`fanfare-client${name}`, `/client${name || "/index"}.js`]));

/** A script as a page. What is written in JSX or imports React is bundled first. */
async function page(name) {
  const body = /<!--([^]+?)-->/.exec(readFileSync(join(here, name), "utf8"))?.[1] ?? "";
  const script = name.endsWith(".jsx") ? `/built/${name}` : `/pages/${name}`;
  return `<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,"><title>${name}</title>
<script type="importmap">${JSON.stringify({ imports })}</script>${body}<script type="module" src="${script}"></script>`;
}

async function built(name) {
  const alias = Object.fromEntries(Object.entries(imports).map(([module, path]) => [module, join(sources, path.slice(7))]));
  const { outputFiles } = await build({
    entryPoints: [join(here, name)], bundle: true, write: false, format: "esm", jsx: "automatic", logOverride: { "ignored-directive": "silent", "module-level-directive": "silent" },
    alias: { "fanfare-client/react": join(sources, "react.js"), ...alias }, define: { "process.env.NODE_ENV": '"development"' },
  });
  return outputFiles[0].text;
}

/** Returns a page that runs a program in JSX, and has an element `root`. */
export async function bundledPage(contents) {
  const { outputFiles } = await build({
    stdin: { contents, loader: "jsx", resolveDir: here }, bundle: true, write: false, format: "esm", jsx: "automatic", logLevel: "error",
    define: { "process.env.NODE_ENV": '"development"' },
  });
  return `<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,"><div id="root"></div><script type="module">${outputFiles[0].text}</script>`;
}

/** Hands a request to the first node that can be reached. */
function forward(edges, from, to, body, at = 0) {
  const away = request(`${edges[at]}${from.url}`, { method: from.method, headers: from.headers }, (answer) => {
    to.writeHead(answer.statusCode, answer.headers);
    answer.pipe(to);
    answer.on("error", () => to.destroy());
  });
  away.on("error", () => (to.headersSent || at + 1 === edges.length ? to.destroy() : forward(edges, from, to, body, at + 1)));
  to.on("close", () => away.destroy());
  away.end(body);
}

/** The same for a WebSocket. */
function tunnel(edges, from, near, head, at = 0) {
  const { hostname, port } = new URL(edges[at]);
  let open = false;
  const far = connect(Number(port), hostname, () => {
    open = true;
    const headers = from.rawHeaders.flatMap((name, index, all) => (index % 2 ? [] : [`${name}: ${all[index + 1]}`]));
    far.write(`${[`GET ${from.url} HTTP/1.1`, ...headers].join("\r\n")}\r\n\r\n`);
    far.write(head);
    near.pipe(far).pipe(near);
  });
  far.on("error", () => (open || at + 1 === edges.length ? near.destroy() : tunnel(edges, from, near, head, at + 1)));
  far.on("close", () => open && near.destroy());
  near.on("error", () => far.destroy());
  near.on("close", () => far.destroy());
}

/**
 * Serves the pages of this directory, and the nodes at `edges`, if there are any. `routes` make the text of other paths from their query.
 * `backend` returns the address that handles a request below `/api`.
 */
export async function serve(edges = [], routes = {}, backend = undefined) {
  const server = createServer(async (from, to) => {
    try {
      const { pathname, searchParams } = new URL(from.url, "http://site");
      const [, folder, name] = /^\/([^/]*)\/?(.*)$/.exec(pathname);
      if (Object.hasOwn(routes, folder)) return to.end(await routes[folder](searchParams));
      if (folder === "v1" || (folder === "api" && backend)) {
        const chunks = [];
        for await (const chunk of from) chunks.push(chunk);
        return forward(folder === "v1" ? edges : [backend(from)], from, to, Buffer.concat(chunks));
      }
      const script = { client: () => readFileSync(join(sources, name)), pages: () => readFileSync(join(here, name)), built: () => built(name) }[folder];
      const found = script ? existsSync(join(folder === "client" ? sources : here, name)) : existsSync(join(here, folder));
      const answer = found ? await (script ?? (() => page(folder)))() : "";
      to.writeHead(found ? 200 : 404, { "Content-Type": script ? "text/javascript" : "text/html" }).end(answer);
    } catch (error) {
      to.writeHead(500).end(String(error));
    }
  });
  server.on("upgrade", (from, near, head) => tunnel(edges, from, near, head));
  await new Promise((done) => server.listen(0, "127.0.0.1", done));
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => (server.closeAllConnections(), server.close()) };
}

export function launch() {
  const paths = (process.env.PATH ?? "").split(delimiter).map((folder) => join(folder, "chromium"));
  const executablePath = process.env.CHROMIUM ?? paths.find(existsSync);
  if (!executablePath) throw new Error("chromium is not on the PATH; CHROMIUM names another place");
  return chromium.launch({ executablePath, args: ["--disable-dev-shm-usage"] });
}

/** Opens a page and keeps all that it writes to its console. */
export async function open(browser, url) {
  const context = await browser.newContext();
  const page = await context.newPage();
  const said = [];
  page.on("console", (message) => /React DevTools/.test(message.text()) || said.push(`${message.type()}: ${message.text()}`));
  page.on("pageerror", (error) => said.push(String(error)));
  page.setDefaultTimeout(60_000);
  await page.goto(url);
  return { page, said, context };
}
