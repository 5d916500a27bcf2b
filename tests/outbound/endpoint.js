// An application's webhook endpoint on loopback.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { Webhook } from "standardwebhooks";

/** Returns true if the `standardwebhooks` library accepts a request with this secret. */
export function verifies(secret, { text, headers }) {
  try {
    new Webhook(secret).verify(text, headers);
    return true;
  } catch {
    return false;
  }
}

export class Endpoint {
  /** All requests, in order of arrival. Each gets its `status` when the response is sent. */
  requests = [];
  /** Returns a status or `{status, headers, body}`, or a promise of either. */
  respond = () => 204;
  /** The secret of the hook, if requests must be signed as Standard Webhooks specifies. */
  secret;

  /** Starts an endpoint that runs until the test `t` has finished. */
  static async start(t, server = createServer()) {
    const endpoint = Object.assign(new Endpoint(), { server });
    server.keepAliveTimeout = 0;
    server.on("request", (request, response) => {
      const chunks = [];
      request.on("data", (chunk) => chunks.push(chunk));
      request.on("end", () => endpoint.#handle(request, Buffer.concat(chunks).toString(), response));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    endpoint.url = `http://127.0.0.1:${server.address().port}/hook`;
    t.after(() => server.close().closeAllConnections());
    return endpoint;
  }

  async #handle({ method, url, headers }, text, response) {
    const request = { method, path: url, headers, text, body: JSON.parse(text), at: Date.now() };
    request.forged = this.secret !== undefined && !verifies(this.secret, request);
    response.on("close", () => { request.closed = true; });
    this.requests.push(request);
    const result = await this.respond(request);
    // The sender never gets the response to a request that it has abandoned.
    if (request.closed) return;
    request.status = result.status ?? result;
    response.writeHead(request.status, result.headers).end(result.body);
  }

  /** Returns the requests for one topic. */
  attempts(topic) {
    return this.requests.filter(({ body }) => body.items[0].topic === topic);
  }

  /** Returns the items that got a 2xx, of one topic or of all, without repeats. */
  items(topic) {
    assert.equal(this.requests.find(({ forged }) => forged), undefined, "a request has a wrong signature");
    const accepted = (topic ? this.attempts(topic) : this.requests).filter(({ status }) => status < 300);
    const keyed = accepted.flatMap(({ body, headers }) =>
      body.items.map((item) => [item.topic ? `${item.topic} ${item.position ?? item.to}` : headers["webhook-id"], item]));
    return [...new Map(keyed).values()];
  }
}
