// Mocks of Web Push, FCM and APNs, which verify each request with libraries that the nodes do not use.
//
// `mock.device()` returns a device with the `address` to register and the `requests` that it has received. Its `respond`
// may return a status, `{ status, headers, body }`, "reset", or nothing for success. An invalid request gets 400, and
// is listed in `mock.errors`.

import assert from "node:assert/strict";
import { createECDH, createPublicKey, randomBytes, randomUUID } from "node:crypto";
import { buffer } from "node:stream/consumers";
import ece from "http_ece";
import jwt from "jsonwebtoken";
import { keyPair, listen, save } from "./server.js";

export const CONTACT = "mailto:operator@shop.example";
export const BUNDLE_ID = "example.shop.app";

const COLLAPSE_KEY = /^[\w-]{32}$/;

/** Starts a provider. `verify` returns the `receiver` of a request, and the members to record. */
async function provider(verify, options) {
  const errors = [];
  const handle = async (incoming, bytes) => {
    assert.equal(incoming.method, "POST");
    const { receiver, success, ...found } = verify(incoming, bytes);
    const request = { headers: incoming.headers, at: Date.now(), port: incoming.socket.remotePort, ...found };
    receiver.requests.push(request);
    const chosen = await receiver.respond?.(request) ?? success;
    const response = typeof chosen === "object" ? chosen : { status: chosen };
    request.status = response.status;
    return response;
  };
  const mock = await listen(async (incoming, outgoing) => {
    const bytes = await buffer(incoming).catch(() => undefined);
    // A node that is killed leaves incomplete requests.
    if (bytes?.length !== Number(incoming.headers["content-length"])) return outgoing.destroy();
    const { status, headers, body } = await handle(incoming, bytes).catch((error) => {
      errors.push(error);
      return { status: 400 };
    });
    if (status === "reset") return outgoing.destroy();
    return outgoing.writeHead(status, headers).end(typeof body === "object" ? JSON.stringify(body) : body);
  }, options);
  return { ...mock, errors };
}

function addDevice(devices, name, members) {
  devices.set(name, { requests: [], ...members });
  return devices.get(name);
}

/** Decrypts a message as a browser does (RFC 8291). */
export const decrypt = (bytes, privateKey, authSecret) => ece.decrypt(bytes, { version: "aes128gcm", privateKey, authSecret });

/** Returns a public key in the form that browsers use. */
export const pointOf = (publicKey) => publicKey.export({ type: "spki", format: "der" }).subarray(-65).toString("base64url");

/** Verifies a VAPID header (RFC 8292), and returns its key and claims. */
function verifyVapid(header, audience) {
  const [, token, key] = /^vapid t=([\w.-]+), ?k=([\w-]{87})$/.exec(header);
  const [x, y] = [1, 33].map((start) => Buffer.from(key, "base64url").toString("base64url", start, start + 32));
  const publicKey = createPublicKey({ format: "jwk", key: { kty: "EC", crv: "P-256", x, y } });
  const claims = jwt.verify(token, publicKey, { algorithms: ["ES256"], audience });
  assert.ok(claims.exp <= Date.now() / 1000 + 86_400);
  assert.match(claims.sub, /^(mailto|https):/);
  return { key, claims };
}

export async function webPushMock(options) {
  const devices = new Map();
  const mock = await provider(({ url, headers }, bytes) => {
    const receiver = devices.get(url);
    assert.equal(headers["content-encoding"], "aes128gcm");
    assert.match(headers.ttl, /^\d+$/);
    assert.match(headers.topic, COLLAPSE_KEY);
    assert.ok(bytes.length <= 4096);
    const text = decrypt(bytes, receiver.ecdh, receiver.address.web.keys.auth).toString();
    return { receiver, success: 201, bytes, text, body: JSON.parse(text), ...verifyVapid(headers.authorization, mock.url) };
  }, options);
  const { pem, publicKey } = keyPair();
  return {
    ...mock,
    key: pointOf(publicKey),
    env: { ...mock.env, FANFARE_PUSH__WEB__KEY_FILE: save(pem), FANFARE_PUSH__WEB__CONTACT: CONTACT, FANFARE_PUSH__WEB__HOSTS: mock.host },
    device() {
      const [path, ecdh] = [`/send/${randomUUID()}?token=a%2Bb`, createECDH("prime256v1")];
      const keys = { p256dh: ecdh.generateKeys("base64url"), auth: randomBytes(16).toString("base64url") };
      return addDevice(devices, path, { ecdh, address: { web: { endpoint: mock.url + path, keys } } });
    },
  };
}

/** Returns an error response of FCM. Errors of Google's front end have no `errorCode`. */
export function fcmError(code, status, errorCode) {
  const details = errorCode && [{ "@type": "type.googleapis.com/google.firebase.fcm.v1.FcmError", errorCode }];
  return { status: code, body: { error: { code, message: "The mock refuses this request.", status, details } } };
}

/** The mock's `oauth` receives the token requests, with `requests` and `respond` as a device has them. */
export async function fcmMock(options) {
  const [devices, tokens, oauth] = [new Map(), new Set(), { requests: [] }];
  const { pem, publicKey } = keyPair("rsa");
  const account = { type: "service_account", project_id: "shop-1", private_key_id: "key-1", private_key: pem, client_email: "push@shop.example" };
  const issue = (headers, form) => {
    assert.equal(headers["content-type"], "application/x-www-form-urlencoded");
    assert.equal(form.get("grant_type"), "urn:ietf:params:oauth:grant-type:jwt-bearer");
    const claims = jwt.verify(form.get("assertion"), publicKey, { algorithms: ["RS256"], audience: account.token_uri, issuer: account.client_email });
    assert.equal(claims.scope, "https://www.googleapis.com/auth/firebase.messaging");
    assert.ok(claims.exp - claims.iat <= 3600);
    const token = randomUUID();
    tokens.add(`Bearer ${token}`);
    return { receiver: oauth, success: { status: 200, body: { access_token: token, expires_in: 3599, token_type: "Bearer" } } };
  };
  const mock = await provider(({ url, headers }, bytes) => {
    if (url === "/token") return issue(headers, new URLSearchParams(bytes.toString()));
    assert.equal(url, "/v1/projects/shop-1/messages:send");
    assert.equal(headers["content-type"], "application/json");
    assert.ok(tokens.has(headers.authorization));
    const body = JSON.parse(bytes);
    const { token, fid, data, apns } = body.message;
    for (const value of Object.values({ ...data, ...apns.headers })) assert.equal(typeof value, "string");
    return { receiver: devices.get(token ?? fid), success: { status: 200, body: { name: "projects/shop-1/messages/1" } }, body };
  }, options);
  account.token_uri = `${mock.url}/token`;
  return {
    ...mock,
    oauth,
    env: { ...mock.env, FANFARE_PUSH__FCM__ACCOUNT_FILE: save(JSON.stringify(account, null, 2)), FANFARE_PUSH__FCM__URL: mock.url },
    device(member = "token") {
      const name = `app:${randomUUID()}`;
      return addDevice(devices, name, { address: { fcm: { [member]: name } } });
    },
  };
}

export async function apnsMock() {
  const [devices, tokens] = [new Map(), new WeakMap()];
  const [{ pem, publicKey }, keyId, teamId] = [keyPair(), "KEY1234567", "TEAM123456"];
  // Apple allows one stream until it has seen a valid token, and a connection must keep its token for 20 minutes.
  const mock = await provider(({ url, headers, stream: { session } }, bytes) => {
    const [, token] = /^bearer (.+)$/.exec(headers.authorization);
    const { header } = jwt.verify(token, publicKey, { algorithms: ["ES256"], issuer: teamId, maxAge: "1h", complete: true });
    assert.equal(header.kid, keyId);
    if (session && !tokens.has(session)) {
      tokens.set(session, token);
      session.settings({ maxConcurrentStreams: 1000 });
    }
    assert.equal(tokens.get(session) ?? token, token, "TooManyProviderTokenUpdates");
    assert.equal(headers["apns-topic"], BUNDLE_ID);
    assert.match(headers["apns-collapse-id"], COLLAPSE_KEY);
    assert.ok(bytes.length <= 4096);
    return { receiver: devices.get(url), success: 200, body: JSON.parse(bytes) };
  }, { settings: { maxConcurrentStreams: 1 } });
  return {
    ...mock,
    env: {
      ...mock.env,
      FANFARE_PUSH__APNS__KEY_FILE: save(pem),
      FANFARE_PUSH__APNS__KEY_ID: keyId,
      FANFARE_PUSH__APNS__TEAM_ID: teamId,
      FANFARE_PUSH__APNS__BUNDLE_ID: BUNDLE_ID,
      FANFARE_PUSH__APNS__URL: mock.url,
    },
    device() {
      const token = randomBytes(32).toString("hex");
      return addDevice(devices, `/3/device/${token}`, { address: { apns: { token } } });
    },
  };
}
