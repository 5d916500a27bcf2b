// Tokens, keys, cookies and origins, and the topics that a good token must not reach.

import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { it } from "node:test";
import { BACKEND, SECRET } from "../harness.js";
import { assertHas } from "../outcomes.js";
import { AUDIENCE, bearer, DETAIL, MINIMAL, PATH, post, publish, PUBLISHER, secondsFromNow, SECRETS, stream, V0, V1 } from "./hub.js";

const METADATA = `/.well-known/oauth-protected-resource${PATH}`;

/** Returns the options of tokens that must be refused. */
function defects(version, action) {
  const common = {
    "a wrong secret": { key: "wrong" },
    "the other role's secret": { key: SECRETS[action === "publish" ? "subscribe" : "publish"] },
    "the native secret": { key: SECRET },
    "no signature": { key: null, algorithm: "none" },
    expired: { claims: { exp: secondsFromNow(-5) } },
    "an expiry that is no number": { claims: { exp: "never" } },
    "not yet valid": { claims: { nbf: secondsFromNow(3000) } },
  };
  const detail = (change) => ({ claims: { authorization_details: [{ type: DETAIL, actions: [action], topics: [{ match: "*" }], ...change }] } });
  return version === V0 ? common : {
    ...common,
    "another typ": { header: { typ: "JWT" } },
    "no issuer": { claims: { iss: undefined } },
    "another issuer": { claims: { iss: "https://other.example" } },
    "no audience": { claims: { aud: undefined } },
    "another audience": { claims: { aud: ["https://other.example"] } },
    "no expiry": { claims: { exp: undefined } },
    "no actions": detail({ actions: [] }),
    "no topics": detail({ topics: [] }),
    "topics as strings": detail({ topics: ["*"] }),
    "an unknown matcher": detail({ topics: [{ match: "*" }, { match: "x", match_type: "regexp" }] }),
    "a bad pattern": detail({ topics: [{ match: "*" }, { match: "/(", match_type: "urlpattern" }] }),
  };
}

export function credentials({ nodes: [n1, n2], edge, addEdge }, { origin }) {
  /** Returns whether a subscriber with these credentials receives a private update. */
  async function seesPrivate(t, node, headers, params = {}) {
    const topic = crypto.randomUUID();
    const reader = await stream(t, node, { topic, ...params }, headers);
    await publish(n1, { topic, data: "private", private: "on" });
    await publish(n1, { topic, data: "public" });
    return (await reader.through("public")).includes("private");
  }

  for (const version of [V0, V1]) {
    for (const action of ["publish", "subscribe"]) {
      it(`${version.name}: refuses to ${action} with every kind of bad token`, async (t) => {
        const tokens = Object.entries(defects(version, action)).map(([why, options]) => [why, version.token(action, ["*"], options)]);
        for (const [why, token] of [...tokens, ["no JWT", "a.b.c"], ["a native token", BACKEND]]) {
          const request = action === "publish" ? post(edge, { topic: "refused" }, bearer(token)) : stream(t, edge, { [version.exact]: "refused" }, bearer(token));
          const { status, headers } = await request;
          assert.equal(status, 401, why);
          if (version === V1) assert.match(headers["www-authenticate"], /^Bearer .*error="invalid_token"/, why);
        }
      });
    }

    it(`${version.name}: publishes only if the token allows every topic`, async (t) => {
      const base = `https://scope.example/${version.name}`;
      const topic = `${base}/1`;
      const reader = await stream(t, n2, { topic });
      const narrow = version.token("publish", [`${base}/{id}`]);
      const empty = version.token("publish", [], { claims: { authorization_details: undefined } });
      for (const token of [narrow, empty, version.token("subscribe", ["*"], { key: SECRETS.publish })]) {
        const { status, headers } = await post(n1, { topic: [topic, `${topic}/more`], data: "refused" }, bearer(token));
        assert.equal(status, version === V0 ? 401 : 403);
        if (version === V1) assert.match(headers["www-authenticate"], /error="insufficient_scope"/);
      }
      await publish(n1, { topic: [topic, `${base}/2`], data: "allowed" }, narrow);
      assert.deepEqual(await reader.through("allowed"), ["allowed"]);
    });

    it(`${version.name}: reads a cookie after the header, and by default only for GET`, async (t) => {
      const Cookie = `theme=dark; ${version.cookie}=${version.token("subscribe", ["*"])}`;
      assert.equal(await seesPrivate(t, edge, { Cookie }), true);
      assert.equal(await seesPrivate(t, edge, { Cookie, ...bearer(version.token("subscribe", ["other"])) }), false);
      assert.equal((await stream(t, edge, { topic: "x" }, { Cookie: `${Cookie}x` })).status, 401);
      const { status, headers } = await post(edge, { topic: "refused" }, { Cookie: `${version.cookie}=${version.token("publish", ["*"])}`, Origin: origin });
      assert.equal(status, 401);
      assert.match(headers["www-authenticate"], /^Bearer(?!.*error=)/);
    });
  }

  it("reads the parameter `authorization` of subscribers and publishers", async (t) => {
    assert.equal(await seesPrivate(t, n2, {}, { authorization: V0.token("subscribe", ["*"]) }), true);
    assert.equal(await seesPrivate(t, n2, {}, { access_token: V1.token("subscribe", ["*"]), token: BACKEND }), false);
    assert.equal((await post(n2, { topic: "by parameter" }, {}, { authorization: PUBLISHER })).status, 200);
    assert.equal((await post(n2, { topic: "refused" }, {}, { authorization: V0.token("subscribe", ["*"]) })).status, 401);
  });

  it("accepts the variants of valid tokens", async (t) => {
    for (const token of [
      V0.token("subscribe", ["*"], { algorithm: "HS384", claims: { iss: "any", aud: "any" } }),
      // PHP's lcobucci/jwt writes times with fractions.
      V0.token("subscribe", ["*"], { algorithm: "HS512", claims: { exp: secondsFromNow(1e9) + 0.25, iat: secondsFromNow(-1) + 0.25 } }),
      V0.token("subscribe", [], { claims: { mercure: undefined, "https://mercure.rocks/": { subscribe: ["*"] } } }),
      V1.token("subscribe", ["*"], { header: { typ: "application/at+jwt" }, claims: { aud: ["other", AUDIENCE] } }),
      V1.token("subscribe", [], { claims: { authorization_details: [{ type: "other" }, { type: DETAIL, actions: ["future", "subscribe"], topics: [{ match: "*" }] }] } }),
    ]) {
      assert.ok(await seesPrivate(t, n2, { Authorization: `bearer ${token}` }), token);
    }
  });

  it("verifies with public keys as PEM and JWKS, and never uses one as a secret", async (t) => {
    const dir = mkdtempSync(join(tmpdir(), "fanfare-mercure-"));
    t.after(() => rmSync(dir, { recursive: true }));
    const [rsa, ec] = [generateKeyPairSync("rsa", { modulusLength: 2048 }), generateKeyPairSync("ec", { namedCurve: "P-256" })];
    const pem = rsa.publicKey.export({ type: "spki", format: "pem" });
    writeFileSync(join(dir, "pem"), pem);
    writeFileSync(join(dir, "jwks"), JSON.stringify({ keys: [{ ...ec.publicKey.export({ format: "jwk" }), kid: "1" }] }));
    const node = await addEdge({ toml: `[mercure]\npublisher_key_file = "${dir}/pem"\nsubscriber_key_file = "${dir}/jwks"\n` });
    const subscriber = { key: ec.privateKey, algorithm: "ES256", header: { kid: "1" } };
    await publish(node, { topic: "keys" }, V0.token("publish", ["*"], { key: rsa.privateKey, algorithm: "RS256" }));
    assert.ok(await seesPrivate(t, node, bearer(V0.token("subscribe", ["*"], subscriber))));
    for (const options of [subscriber, { key: pem }, {}]) assertHas(await post(node, { topic: "keys" }, bearer(V0.token("publish", ["*"], options))), { status: 401 });
  });

  it("has no anonymous subscribers, 1.0 tokens or subscription API by default, and can rename the cookie", async (t) => {
    const node = await addEdge({ toml: `${MINIMAL}cookie_name = "hub"` });
    const token = V0.token("subscribe", ["*"]);
    for (const headers of [{}, { Cookie: `${V0.cookie}=${token}` }, bearer(V1.token("subscribe", ["*"]))]) {
      assert.equal((await stream(t, node, { topic: "x" }, headers)).status, 401);
    }
    assert.ok(await seesPrivate(t, node, { Cookie: `hub=${token}` }));
    for (const path of [`${PATH}/subscriptions`, METADATA]) assert.equal((await fetch(node.url + path, { headers: bearer(token) })).status, 404);
  });

  it("serves the metadata of a protected resource", async () => {
    assertHas(await (await fetch(edge.url + METADATA)).json(), { resource: AUDIENCE, authorization_details_types_supported: [DETAIL] });
  });

  it("refuses other origins", async (t) => {
    const Origin = "https://other.example";
    const Cookie = `${V0.cookie}=${V0.token("subscribe", ["*"])}`;
    for (const { status, headers } of [await stream(t, n1, { topic: "x" }, { Origin, Cookie }), await post(n1, { topic: "x" }, { Origin, ...bearer(PUBLISHER) })]) {
      assert.deepEqual([status, headers["access-control-allow-credentials"]], [403, undefined]);
    }
  });

  it("keeps the hub apart from native topics", async (t) => {
    const claims = { sub: "anna", exp: secondsFromNow(600), fanfare: { subscribe: [">"] } };
    const reader = await stream(t, n2, { topic: ["payroll", "mercure.updates", ">"] }, bearer(V0.token("subscribe", ["*"], { claims })));
    await n1.publish({ topic: "payroll", data: "native" }, { topic: "mercure.updates", data: "not an update" });
    await publish(n1, { topic: "payroll", data: "own" });
    assert.deepEqual(await reader.through("own"), ["own"]);
    assert.equal((await n1.call("poll", { topic: "payroll", from: "earliest" }))[0].items.length, 1);
    for (const action of ["publish", "subscribe"]) {
      assert.equal((await n1.fetch(V0.token(action, ["*"], { claims }), "poll", { topic: "mercure.updates" })).status, 401);
    }
  });
}
