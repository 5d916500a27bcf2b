// What a cluster sends to each push provider, and what it does with each response.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { after, describe, test } from "node:test";
import { ORIGIN, startShop, userToken } from "../push/shop.js";
import { balanced, cliJson, range, remarks, until } from "../support.js";
import { CONTACT, apnsMock, fcmError, fcmMock, pointOf, webPushMock } from "./mocks.js";
import { certificate, keyPair, listen } from "./server.js";

const [fcm, apns, http1, untrusted] = await Promise.all([fcmMock(), apnsMock(), webPushMock({ http1: true }), webPushMock(certificate())]);
/** Stands for an internal service, which must never be contacted. Its name is listed, but its address is not. */
const internal = await listen((_, response) => response.end());
const internalName = internal.host.replace("127.0.0.1", "localhost");
const { web, cluster, post, register, registered, notify, traced } = await startShop(ORIGIN, ({ host }) => ({
  ...fcm.env,
  ...apns.env,
  FANFARE_PUSH__WEB__HOSTS: [host, http1.host, untrusted.host, internalName].join(),
}));
after(() => [fcm, apns, http1, untrusted, internal].forEach((mock) => mock.close()));
// Only the leader that sent a request knows its error. On a busy machine, the first elections may be uneven.
await balanced(cluster);

const users = [];

/** Registers a device for a new user and topic. It gives the `responses` in turn, and accepts further requests. */
async function follow(device, ...responses) {
  const user = `user${users.length}`, topic = `now.${user}`;
  users.push(Object.assign(device, { user, topic, respond: () => responses.shift() }));
  return register(user, [topic], device);
}

const accepted = (device, position) =>
  until(`${position} of ${device.topic}`, () => device.requests.find(({ status, body }) => status < 300 && JSON.stringify(body).includes(`"${position}"`)));

async function deliver(device, notification) {
  const position = await notify(device.topic, notification);
  return { position, topic: device.topic, ...await accepted(device, position) };
}

const lastError = ({ user }) => until("the last error", async () => (await cliJson(cluster, "push", "devices", user))[0].last_error);

/** Publishes to a device, and waits until the trace shows this kind of failure. */
async function fails(device, code) {
  const position = await notify(device.topic, "Fails");
  await traced(device.user, "push_failed", code);
  return position;
}

const TEXT = { title: "Grüße \"👋\"", body: "<b>\n" };
const APS = { badge: 3, alert: { subtitle: "Pizza", ...TEXT } };
const FULL = {
  ...TEXT, url: "/orders/7?a=b#c", icon: "/icon.png", tag: "order", ttl: 600,
  aps: { badge: 3, alert: { subtitle: "Pizza", title: "replaced" } },
  android: { channel_id: "orders", tag: "replaced" },
};
const assertLeft = (seconds, ttl) => assert.ok(seconds <= ttl && seconds > ttl / 2, `${seconds} of ${ttl} s`);

describe("requests", { concurrency: true }, () => {
  test("a node lists all providers, and refuses malformed tokens", async () => {
    assert.deepEqual(await (await fetch(`${cluster.edge.url}/v1/push`)).json(), { web: { key: web.key }, fcm: {}, apns: {} });
    for (const address of [{ apns: { token: "../ab" } }, { apns: { token: "a".repeat(201) } }, { fcm: { token: "" } }, { fcm: { fid: "a".repeat(4097) } }]) {
      assert.equal((await post("push/device", userToken("anna"), { topics: ["now.a"], ...address })).code, "invalid_argument");
    }
  });

  for (const [version, mock] of [["HTTP/2", web], ["HTTP/1.1", http1]]) {
    test(`Web Push gets a declarative message over ${version}, encrypted with a new key each time`, async () => {
      const device = await follow(mock.device());
      const { headers, body, topic, position, key, claims, at, bytes } = await deliver(device, FULL);
      const notification = { ...TEXT, navigate: ORIGIN + FULL.url, icon: ORIGIN + FULL.icon, tag: headers.topic, data: { topic, position } };
      assert.deepEqual(body, { web_push: 8030, notification });
      assert.deepEqual([headers.urgency, key, claims.sub], ["high", web.key, CONTACT]);
      assertLeft(Number(headers.ttl), 600);
      assertLeft(claims.exp - at / 1000, 12 * 3600);

      const plain = await deliver(device, "Plain");
      assert.deepEqual(plain.body.notification, { title: "Plain", navigate: `${ORIGIN}/`, tag: plain.headers.topic, data: { topic, position: plain.position } });
      assert.notEqual(plain.headers.topic, headers.topic);
      for (const part of [[0, 16], [21, 86]]) assert.notDeepEqual(plain.bytes.subarray(...part), bytes.subarray(...part));
      assert.equal((await deliver(device, { title: "Large", tag: "order", url: `/${"ü".repeat(975)}` })).headers.topic, headers.topic);
    });
  }

  for (const member of ["token", "fid"]) {
    test(`FCM gets a message for a ${member}, with options for Android and iOS`, async () => {
      const device = await follow(fcm.device(member));
      const { body: { message }, topic, position, at } = await deliver(device, FULL);
      const [{ ttl, notification: { tag } }, expiry] = [message.android, message.apns.headers["apns-expiration"]];
      assert.deepEqual(message, {
        ...device.address.fcm,
        notification: TEXT,
        data: { topic, position, url: FULL.url },
        android: { priority: "HIGH", ttl, notification: { channel_id: "orders", tag } },
        apns: { headers: { "apns-push-type": "alert", "apns-collapse-id": tag, "apns-expiration": expiry }, payload: { aps: APS } },
      });
      assertLeft(Number(/^(\d+)s$/.exec(ttl)[1]), 600);
      assertLeft(expiry - at / 1000, 600);
      assert.deepEqual((await deliver(device, "Plain")).body.message.notification, { title: "Plain" });
    });
  }

  test("APNs gets an alert, also when a fan-out opens the connection", async () => {
    const devices = await Promise.all(range(1, 20).map((n) => register(`fan${n}`, ["now.fans"], apns.device())));
    const position = await notify("now.fans", FULL);
    for (const device of devices) {
      const { headers, body, at } = await accepted(device, position);
      assert.deepEqual(body, { aps: APS, topic: "now.fans", position, url: FULL.url });
      assert.equal(headers["apns-push-type"], "alert");
      assertLeft(headers["apns-expiration"] - at / 1000, 600);
    }
    assert.ok(apns.sockets.length <= 3, "each node needs one connection");
    assert.deepEqual((await deliver(await follow(apns.device()), "Plain")).body.aps, { alert: { title: "Plain" } });
  });
});

test("each node reuses its credentials", () => {
  const tokens = users.flatMap(({ requests }) => requests.map(({ headers }) => headers.authorization));
  assert.ok(fcm.oauth.requests.length <= 3);
  assert.ok(new Set(tokens).size <= users.length + 3);
});

test("connections that the services close are replaced", async () => {
  const devices = [await follow(web.device()), await follow(http1.device())];
  for (const device of devices) await deliver(device, "Before");
  web.server.once("stream", ({ session }) => session.close());
  http1.server.closeIdleConnections();
  for (const device of devices) {
    await deliver(device, "During");
    assert.notEqual((await deliver(device, "After")).port, device.requests[0].port);
  }
});

const apple = (status, reason) => ({ status, body: { reason } });

// These run alone, because the responses of other tests also make a node replace its connection.
for (const [status, reason] of [[500, "InternalServerError"], [400, "IdleTimeout"]]) {
  test(`an APNs connection that gives only ${status} ${reason} is replaced at once`, async () => {
    const device = await follow(apns.device());
    device.respond = ({ port }) => (port === device.requests[0].port ? apple(status, reason) : undefined);
    await deliver(device, "Repeated");
    assert.deepEqual(device.requests.map((request) => request.status), [status, 200]);
    const [{ events }] = await cluster.edge.call("trace", { subject: device.user });
    assert.deepEqual(events.filter(({ kind }) => kind === "push_failed"), []);
  });
}

const retryAfter = (response, value) => ({ ...response, headers: { "retry-after": value } });
const REDIRECT = { status: 307, headers: { location: internal.url } };
const QUOTA = fcmError(429, "RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED");
const BAD_TOKEN = fcmError(400, "INVALID_ARGUMENT", "INVALID_ARGUMENT");
BAD_TOKEN.body.error.details.push({ "@type": "type.googleapis.com/google.rpc.BadRequest", fieldViolations: [{ field: "message.token" }] });

/** For each provider and outcome, the responses that lead to it, by the error that they cause. */
const TABLE = [
  ["Web Push", web, {
    removes: { 404: 404, 410: 410 },
    retries: { 406: 406, 429: 429, 500: 500, "no response": "reset" },
    postpones: { "429 Too Many Requests": retryAfter({ status: 429 }, 3600), 503: retryAfter({ status: 503 }, new Date(Date.now() + 3.6e6).toUTCString()) },
    drops: { 307: REDIRECT, 400: 400, 401: 401, "403 BadJwtToken": apple(403, "BadJwtToken"), 413: 413 },
  }],
  ["FCM", fcm, {
    removes: { UNREGISTERED: fcmError(404, "NOT_FOUND", "UNREGISTERED") },
    retries: { "429 with Retry-After": retryAfter(QUOTA, 1), 503: fcmError(503, "UNAVAILABLE", "UNAVAILABLE"), "no response": "reset" },
    postpones: { "429 QUOTA_EXCEEDED": QUOTA },
    suspends: { "400 INVALID_ARGUMENT": BAD_TOKEN },
    renews: { "401 UNAUTHENTICATED": fcmError(401, "UNAUTHENTICATED") },
    drops: {
      307: REDIRECT,
      "400 INVALID_ARGUMENT": fcmError(400, "INVALID_ARGUMENT", "INVALID_ARGUMENT"),
      "401 THIRD_PARTY_AUTH_ERROR": fcmError(401, "UNAUTHENTICATED", "THIRD_PARTY_AUTH_ERROR"),
      "403 SENDER_ID_MISMATCH": fcmError(403, "PERMISSION_DENIED", "SENDER_ID_MISMATCH"),
      "404 NOT_FOUND": fcmError(404, "NOT_FOUND"),
    },
  }],
  ["APNs", apns, {
    removes: { Unregistered: apple(410, "Unregistered"), ExpiredToken: apple(410, "ExpiredToken") },
    retries: { 429: apple(429, "TooManyRequests"), "no response": "reset" },
    postpones: { "503 Shutdown": apple(503, "Shutdown") },
    renews: { "403 ExpiredProviderToken": apple(403, "ExpiredProviderToken") },
    suspends: { "400 BadDeviceToken": apple(400, "BadDeviceToken") },
    drops: { "403 InvalidProviderToken": apple(403, "InvalidProviderToken"), "404 BadPath": apple(404, "BadPath") },
  }],
];

const OUTCOMES = {
  async removes(mock, response) {
    const device = await follow(mock.device(), response);
    await fails(device, "gone");
    await until("the removal", async () => (await registered(device.user)).length === 0);
  },
  async retries(mock, response) {
    const device = await follow(mock.device(), response);
    await accepted(device, await fails(device, "retried"));
  },
  // These waits are too long to see them end. The unit tests of `outbound` verify their lengths.
  async postpones(mock, response, error) {
    const device = await follow(mock.device(), response, response, response);
    await fails(device, "retried");
    assert.match(await lastError(device), new RegExp(`^${error}`));
  },
  async renews(mock, response, error) {
    const [once, twice] = [await follow(mock.device(), response), await follow(mock.device(), response, response)];
    assert.notEqual((await deliver(once, "Repeated")).headers.authorization, once.requests[0].headers.authorization);
    await fails(twice, "dropped");
    assert.equal(await lastError(twice), error);
  },
  async suspends(mock, response, error) {
    const device = await follow(mock.device(), response);
    await fails(device, "dropped");
    assert.match(await lastError(device), new RegExp(`^${error}: .*suspended`));
    await register(device.user, [device.topic], device);
    await deliver(device, "Registered");
  },
  async drops(mock, response, error) {
    const device = await follow(mock.device(), response);
    await fails(device, "dropped");
    assert.match(await lastError(device), new RegExp(`^${error}`));
    await deliver(device, "Next");
  },
};

describe("responses", { concurrency: 12 }, () => {
  for (const [provider, mock, outcomes] of TABLE) {
    for (const [outcome, responses] of Object.entries(outcomes)) {
      for (const [error, response] of Object.entries(responses)) {
        test(`after ${error} from ${provider}, the node ${outcome}`, () => OUTCOMES[outcome](mock, response, error));
      }
    }
  }

  for (const [mock, response, field] of [[web, 410, "web.endpoint"], [fcm, fcmError(404, "NOT_FOUND", "UNREGISTERED"), "fcm.token"]]) {
    test(`a ${field} that is gone cannot register again, even for other topics`, async () => {
      const device = await follow(mock.device(), response), topics = range(1, 20).map((n) => `now.other.${n}`);
      await fails(device, "gone");
      await until("the removal", async () => (await registered(device.user)).length === 0);
      const refusal = await post("push/device", userToken(device.user), { topics, ...device.address });
      assert.deepEqual([refusal.code, refusal.field, await registered(device.user)], ["invalid_argument", field, []]);
      await register(device.user, [], device);
    });
  }

  for (const [provider, mock, { removes }] of TABLE) {
    test(`a late response from ${provider} does not remove a newer registration`, async () => {
      const device = await follow(mock.device()), late = Object.values(removes)[0];
      device.respond = () => {
        device.respond = undefined;
        return register(device.user, [device.topic], device).then(() => late);
      };
      await fails(device, "dropped");
      await deliver(device, "Still registered");
    });
  }

  test("a response that repeats the endpoint is not shown", async () => {
    const device = web.device();
    await fails(await follow(device, apple(400, device.address.web.endpoint)), "dropped");
    assert.equal(await lastError(device), "400 Bad Request");
  });

  test("a service with an untrusted certificate gets nothing", async () => {
    const device = await follow(untrusted.device());
    await fails(device, "retried");
    assert.match(await lastError(device), /not trusted.*SSL_CERT_FILE/);
    assert.deepEqual(device.requests, []);
  });

  test("a listed name with a private address is registered, but its messages are dropped", async () => {
    const device = web.device();
    device.address.web.endpoint = `https://${internalName}/send`;
    await fails(await follow(device), "dropped");
    assert.match(await lastError(device), /not public/);
  });
});

test("a key file is read again, and the status names a node with another key or a damaged file", async () => {
  const [file, next, [first]] = [web.env.FANFARE_PUSH__WEB__KEY_FILE, keyPair(), cluster.nodes];
  const keyOf = async ({ url }) => (await (await fetch(`${url}/v1/push`)).json()).web.key;
  const remark = (pattern) => until(`a remark like ${pattern}`, async () => (await remarks(cluster)).some((text) => pattern.test(text)));
  writeFileSync(file, readFileSync(file).subarray(0, 100));
  first.process.kill("SIGHUP");
  await remark(/^n1: .*push\.web\.key_file.*incomplete/);
  assert.equal(await keyOf(first), web.key);

  writeFileSync(file, `${next.privateKey.export({ format: "jwk" }).d}\r\n`);
  for (const node of cluster.nodes) {
    node.process.kill("SIGHUP");
    await until("the new key", async () => await keyOf(node) === pointOf(next.publicKey));
  }
  assert.equal((await deliver(await follow(web.device()), "Rotated")).key, pointOf(next.publicKey));
  await until("equal keys", async () => !/key_file|`push` keys/.test(await remarks(cluster)));

  await cluster.addEdge({ env: { FANFARE_PUSH__WEB__KEY_FILE: http1.env.FANFARE_PUSH__WEB__KEY_FILE } });
  await until("the remark", async () => /e2.*different `push` keys/.test(await cluster.cli("cluster", "status")));
});

test("every request was valid, none reached the internal service, and no log has an address", () => {
  assert.deepEqual([web, http1, fcm, apns].flatMap(({ errors }) => errors), []);
  assert.equal(internal.sockets.length, 0);
  for (const { endpoint, token, fid } of users.flatMap(({ address }) => Object.values(address))) {
    for (const { log } of cluster.nodes) assert.ok(!log.includes(endpoint ?? token ?? fid), log);
  }
});
