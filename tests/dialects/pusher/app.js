// A Pusher application: its configuration, its backend and its clients. They connect only to the given port on loopback.

import { createHmac } from "node:crypto";
import Backend from "pusher";
import Pusher from "pusher-js";
import { resume } from "../../../clients/js/src/pusher.js";
import { Inbox, rawSocket, until } from "../harness.js";

const credentials = (appId) => ({ appId, key: `${appId}-key`, secret: `${appId}-secret` });
export const SHOP = credentials("shop");
/** An app with the optional features off, and one allowed origin. */
export const STRICT = credentials("strict");
/** Python's SDK accepts only a numeric id. */
export const NUMERIC = credentials("1234");
/** An app for the test that counts everything in it. */
export const COUNTED = credentials("counted");
/** An app with the settings of one that has moved from Reverb. */
export const REVERB = credentials("reverb");

const keys = ({ appId, key, secret }) => `app_id = "${appId}"\nkey = "${key}"\nsecret = "${secret}"`;
export const toml = `
[pusher]
${keys(SHOP)}
subscription_count = true
watchlists = true

[[pusher.apps]]
${keys(STRICT)}
client_events = false
allowed_origins = ["https://shop.example"]

[[pusher.apps]]
${keys(COUNTED)}

[[pusher.apps]]
${keys(NUMERIC)}

[[pusher.apps]]
${keys(REVERB)}
client_event_rate = 0
numeric_user_ids = true
`;

export const SUCCEEDED = "pusher_internal:subscription_succeeded";
export const named = (name) => ({ event }) => event === name;
export const hmac = (secret, text) => createHmac("sha256", secret).update(text).digest("hex");

export const backend = ({ port }, app = SHOP) => new Backend({ ...app, host: "127.0.0.1", port, encryptionMasterKeyBase64: btoa("k".repeat(32)) });
export const query = async (server, path, params) => (await server.get({ path, params })).json();

/** Returns the options of pusher-js. `member` and `user` are what the backend signs for presence and for sign-in. */
export function clientOptions(target, { app = SHOP, member, user, signer = app } = {}) {
  const server = backend(target, signer);
  const authorize = ({ socketId, channelName }) => server.authorizeChannel(socketId, channelName, channelName.startsWith("presence-") ? member : undefined);
  return {
    wsHost: "127.0.0.1",
    httpHost: "127.0.0.1",
    wsPort: target.port,
    wssPort: target.port,
    forceTLS: false,
    cluster: "",
    enabledTransports: ["ws"],
    enableStats: false,
    channelAuthorization: { customHandler: (request, done) => done(null, authorize(request)) },
    userAuthentication: { customHandler: ({ socketId }, done) => done(null, server.authenticateUser(socketId, user)) },
  };
}

/** What the application's handlers receive from a channel or a user. */
export class Events extends Inbox {
  constructor(source) {
    super();
    this.source = source;
    source.bind_global((event, data) => this.push({ event, data }));
  }

  /** Waits for the next event of this name, and returns its data. */
  async take(name) {
    return (await this.next(named(name))).data;
  }

  /** Waits for an event with the data `last`, and returns the data of all the application's events. */
  async through(last) {
    await this.next(({ data }) => data === last);
    return this.all.filter(({ event }) => !event.startsWith("pusher:")).map(({ data }) => data);
  }
}

/** Connects pusher-js, with the plugin if `resumes` is set. */
export function connect(t, target, { resumes, ...options } = {}) {
  const pusher = new Pusher((options.app ?? SHOP).key, clientOptions(target, options));
  t.after(() => pusher.disconnect());
  if (resumes) resume(pusher);
  const [frames, codes] = [new Inbox(), new Inbox()];
  pusher.connection.bind("message", (frame) => frames.push(frame));
  pusher.connection.bind("error", (error) => codes.push((error.error ?? error).data?.code));
  return {
    pusher,
    frames,
    codes,
    reaches: (state) => until(`the state ${state}`, () => pusher.connection.state === state),

    async subscribe(name) {
      const events = new Events(pusher.subscribe(name));
      await events.take("pusher:subscription_succeeded");
      if (resumes) await frames.next(({ event, channel }) => event === "pusher_internal:position" && channel === name);
      return events;
    },

    async signIn() {
      const events = new Events(pusher.user);
      pusher.signin();
      await frames.next(({ event, channel }) => event === SUCCEEDED && channel.startsWith("#"));
      return events;
    },

    /** Disconnects while `during` runs. A refused connection would make pusher-js wait for 15 s. */
    async offline(during) {
      pusher.disconnect();
      await during();
      pusher.connect();
    },
  };
}

export const dial = (t, node, { app = SHOP, search = "protocol=7", ...options } = {}) => rawSocket(t, `ws://${node.host}/app/${app.key}?${search}`, options);

/** Connects without an SDK, and waits for the greeting. */
export async function connectRaw(t, node, { app = SHOP, ...options } = {}) {
  const raw = await dial(t, node, { app, ...options });
  const greeting = JSON.parse((await raw.next(named("pusher:connection_established"))).data);
  const sign = (...parts) => `${app.key}:${hmac(app.secret, [greeting.socket_id, ...parts].join(":"))}`;
  return Object.assign(raw, {
    greeting,
    sign,

    /** Returns the success or the error. */
    subscribe(channel, data = {}) {
      raw.send({ event: "pusher:subscribe", data: { channel, ...data } });
      return raw.next(({ event }) => /subscription_(succeeded|error)$/.test(event));
    },

    join(channel, member) {
      const channel_data = typeof member === "string" ? member : JSON.stringify(member);
      return raw.subscribe(channel, { channel_data, auth: sign(channel, channel_data) });
    },

    signIn(user_data, auth = sign(":user:", user_data)) {
      raw.send({ event: "pusher:signin", data: { auth, user_data } });
      return raw.next(({ event }) => event === "pusher:signin_success" || event === "pusher:error");
    },

    ping() {
      raw.send({ event: "pusher:ping", data: {} });
      return raw.next(named("pusher:pong"));
    },
  });
}
