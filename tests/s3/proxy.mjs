// An HTTP proxy in front of an S3 server, which fails the requests that a test selects.

import { once } from "node:events";
import { createServer, request as send } from "node:http";
import { buffer } from "node:stream/consumers";

/**
 * The keys of `ERRORS` are errors in place of the request. The server performs the others, and then its response
 * is `lost`, `cut` in the middle, or has a `flipped` bit.
 * @typedef {keyof typeof ERRORS | "lost" | "cut" | "flipped"} Fault
 * @typedef {import("node:http").IncomingMessage} Message
 * @typedef {(request: Message) => Fault | undefined} Plan
 */

/** @type {Fault[]} */
export const TRANSIENT = ["unavailable", "lost", "cut"];
const ERRORS = {
  unavailable: [503, "SlowDown"],
  denied: [403, "AccessDenied"],
  archived: [403, "InvalidObjectState"],
  unchecked: [400, "MissingContentMD5"],
  quota: [403, "QuotaExceeded"],
  full: [507, "XMinioStorageFull"],
};

/**
 * Returns a plan that fails the first attempt of every third request, and of each step of a multipart upload.
 * @returns {Plan}
 */
export function someRequests() {
  const seen = new Set();
  let faults = 0;
  return ({ method, url, headers }) => {
    const key = `${method} ${url} ${headers.range}`;
    const isFirst = !seen.has(key);
    seen.add(key);
    const isDue = seen.size % 3 === 1 || /[?&]upload/.test(url);
    return isFirst && isDue ? TRANSIENT[faults++ % TRANSIENT.length] : undefined;
  };
}

export class FaultyProxy {
  /** @type {Plan} */
  plan = () => undefined;
  /** @type {{method: string, url: string, fault?: Fault}[]} */
  requests = [];
  url = "";

  /** @param {number} port The server's port on loopback. */
  async start(port) {
    const server = createServer((request, response) => this.#serve(port, request, response).catch(() => response.destroy()));
    await once(server.listen(0, "127.0.0.1").unref(), "listening");
    this.url = `http://127.0.0.1:${server.address().port}`;
  }

  /**
   * @param {number} port
   * @param {Message} request
   * @param {import("node:http").ServerResponse} response
   */
  async #serve(port, request, response) {
    const { method, url, headers } = request;
    const fault = this.plan(request);
    this.requests.push({ method, url, fault });
    const sent = await buffer(request);
    if (fault in ERRORS) {
      const [status, code] = ERRORS[fault];
      response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);
      return;
    }
    // The headers stay as they are, because the signature covers them, including `Host`.
    const [upstream] = await once(send({ host: "127.0.0.1", port, method, path: url, headers }).end(sent), "response");
    const body = await buffer(upstream);
    const middle = body.length >> 1;
    if (fault === "lost" || (fault === "cut" && !body.length)) {
      response.destroy();
      return;
    }
    if (fault === "flipped") body[middle] ^= 1;
    response.writeHead(upstream.statusCode, upstream.headers);
    if (fault === "cut") response.write(body.subarray(0, middle), () => response.destroy());
    else response.end(body);
  }
}
