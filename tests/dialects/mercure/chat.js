// Pages that publish with their cookie. They make the requests of the chat example in Mercure's repository, in both versions.

import assert from "node:assert/strict";
import { it } from "node:test";
import jwt from "jsonwebtoken";
import { until } from "../harness.js";
import { AUDIENCE, DETAIL, hubUrl, ISSUER, PATH, typed } from "./hub.js";
import { ROOT } from "./subscriptions.js";

/** One token publishes and subscribes, so both roles have this secret. */
const SECRET = "the secret of the chat in these tests";
const MESSAGES = "https://chat.example.com/messages";

function version0() {
  const messages = `${MESSAGES}/{id}`;
  const collection = `${ROOT}/${encodeURIComponent(messages)}`;
  return {
    name: "0.x",
    cookie: "mercureAuthorization",
    collection,
    presenceEvent: "message",
    token: (payload) => jwt.sign({ mercure: { publish: [messages], subscribe: [messages, `${ROOT}/{topic}{/subscriber}`], payload } }, SECRET, { noTimestamp: true }),
    query: ({ body }) => ({ lastEventID: body.lastEventID, topic: [messages, `${collection}{/subscriber}`] }),
  };
}

function version1() {
  const messages = `${MESSAGES}/:id`;
  const collection = `${ROOT}/urlpattern/${encodeURIComponent(messages)}`;
  const patterns = [messages, `${collection}/:subscriber`];
  const [ofMessages, ofPresence] = patterns.map((match) => ({ match, match_type: "urlpattern" }));
  return {
    name: "1.0",
    cookie: "mercure_access_token",
    collection,
    presenceEvent: "mercure",
    token(payload) {
      const authorization_details = [
        { type: DETAIL, actions: ["publish"], topics: [ofMessages] },
        { type: DETAIL, actions: ["subscribe"], topics: [ofMessages, { match: collection, match_type: "exact" }, ofPresence], payload },
      ];
      return jwt.sign({ iss: ISSUER, aud: AUDIENCE, exp: Date.UTC(2100, 0) / 1000, authorization_details }, SECRET, { header: { typ: "at+jwt" }, noTimestamp: true });
    },
    query: ({ link }) => ({ last_event_id: /last-event-id="([^"]+)"/.exec(link)[1], match_urlpattern: patterns }),
  };
}

/** Runs in the page. */
async function request({ url, form }) {
  const response = await fetch(url, { credentials: "include", ...(form && { method: "POST", body: new URLSearchParams(form) }) });
  return { status: response.status, link: response.headers.get("Link"), text: await response.text() };
}

export function chat({ addEdge }, browser) {
  for (const { name, cookie, collection, presenceEvent, token, query } of [version0(), version1()]) {
    it(`${name}: pages see who is online, and chat with their cookies`, async (t) => {
      const settings = { publisher_secret: SECRET, subscriber_secret: SECRET, subscriptions: true, issuer: ISSUER, audience: AUDIENCE, cookie_name: cookie, publish_origins: [browser.origin] };
      const node = await addEdge({ toml: `[mercure]\n${Object.entries(settings).map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`).join("")}` });

      async function open(username) {
        const { page, subscribe } = await browser.open(t);
        await page.context().addCookies([{ name: cookie, value: token({ username }), domain: "127.0.0.1", path: PATH, httpOnly: true, sameSite: "Strict" }]);
        async function list() {
          const { status, link, text } = await page.evaluate(request, { url: node.url + collection });
          assert.equal(status, 200, text);
          const body = JSON.parse(text);
          return { link, body, users: body.subscriptions.map(({ payload }) => payload.username) };
        }
        const listed = await list();
        return {
          page,
          list,
          users: listed.users,
          events: await subscribe("EventSource", hubUrl(node, query(listed))),
          say: (topic, data) => page.evaluate(request, { url: node.url + PATH, form: { topic, data, private: true } }),
        };
      }

      const anna = await open("anna");
      await until("anna to be listed", async () => (await anna.list()).users.length);
      const ben = await open("ben");
      assert.deepEqual(ben.users, ["anna"]);
      const presenceOfBen = (active) => (event) => typed(presenceEvent)(event) && event.data.includes('"ben"') && JSON.parse(event.data).active === active;
      await anna.events.next(presenceOfBen(true));

      const said = await ben.say(`${MESSAGES}/1`, "Hello");
      assert.equal(said.status, 200, said.text);
      for (const { events } of [anna, ben]) await events.next(({ type, data }) => type === "message" && data === "Hello");
      assert.equal((await ben.say("https://chat.example.com/settings", "refused")).status, name === "0.x" ? 401 : 403);

      await ben.page.goto("about:blank");
      await anna.events.next(presenceOfBen(false));
    });
  }
}
