// A chat over one WebSocket: messages come and go on it. What was written shows at once, grey until it is saved. If no
// ack came it is sent again with its key on the next socket, and still shows up once. The same socket says who is here.

import { Here } from "./here.js";
import { at, el, put } from "./say.js";
import { FIRST, Story } from "./story.js";

const HEARTBEAT = 5;
// A node that says nothing for so long, or does not ack, is asked whether it is there; then it has as long again.
const SILENCE = (HEARTBEAT + 2) * 1000;
const ACK = 2000;
const ANSWER = 4000;
// So many messages may wait to be saved; more stay in the field.
const WAITING = 20;
const me = visitor();

/** The same after a reload, so that nobody sees the visitor leave and another one come. */
function visitor() {
  const name = `visitor ${Math.floor(Math.random() * 900 + 100)}`;
  try {
    return (sessionStorage.visitor ??= name);
  } catch {
    return name;
  }
}

export function chat(nodes) {
  // Until the message itself is back.
  const drafts = new Map();
  let socket = null;

  const send = (id) => {
    const draft = drafts.get(id);
    draft.sent = performance.now();
    const frame = { type: "publish", id, topic: story.topic, data: draft.data, key: draft.data.key };
    socket.send(JSON.stringify({ ...frame, key_age_ms: Math.round(draft.sent - draft.born) }));
  };
  const unsaved = () => [...drafts].filter(([, draft]) => !draft.saved);

  const story = new Story("chat", nodes, (link) => {
    socket = open(link, here, {
      ready: () => unsaved().forEach(([id]) => send(id)),
      late: (now) => unsaved().some(([, { sent }]) => now - sent > ACK),
      settled: (frame) => {
        const draft = drafts.get(frame.id);
        if (!draft) return;
        draft.sent = Infinity;
        draft.saved = frame.type === "ack";
        if (draft.saved) return;
        if (frame.advice === "give_up") {
          drafts.delete(frame.id);
          draft.entry.removeAttribute("aria-hidden");
          put(draft.entry.querySelector("b"), `not sent: ${frame.detail ?? frame.code}`);
          return;
        }
        // Asked again in time: another node may know, or most nodes be back.
        setTimeout(() => drafts.has(frame.id) && socket?.readyState === WebSocket.OPEN && send(frame.id), 1000);
      },
    });
  }, (message) => {
    const own = [...drafts].find(([, { data }]) => data.key === message.data?.key);
    if (own) {
      own[1].entry.remove();
      drafts.delete(own[0]);
    }
    show(message, story);
  });

  const here = new Here(story.topic, me);

  let ids = 0;
  at("say").addEventListener("submit", (event) => {
    event.preventDefault();
    const text = at("text").value.trim();
    if (text === "" || drafts.size >= WAITING) return;
    at("text").value = "";
    const entry = line("own sending", "sending…", text);
    // It is read out once it is saved.
    entry.setAttribute("aria-hidden", "true");
    story.list.append(entry);
    story.list.scrollTop = story.list.scrollHeight;
    drafts.set((ids += 1), { born: performance.now(), sent: Infinity, saved: false, data: { from: me, text, key: key() }, entry });
    if (socket?.readyState === WebSocket.OPEN && ["live", "doubt"].includes(story.state)) send(ids);
  });
  return story;
}

export const key = () => Array.from(crypto.getRandomValues(new Uint8Array(12)), (byte) => byte.toString(16).padStart(2, "0")).join("");

function open(link, here, { ready, late, settled }) {
  const { story } = link;
  const query = new URLSearchParams({ topic: story.topic, heartbeat: HEARTBEAT, cursors: true });
  if (story.cursor) query.set("cursor", story.cursor);
  else query.set("from", FIRST);
  const socket = new WebSocket(`${link.base.replace("http", "ws")}/v1/ws?${query}`, "fanfare.v1");
  story.meter.asked();
  let heard = performance.now();
  // Since when it owes an answer.
  let asked = null;
  const watch = setInterval(() => {
    const now = performance.now();
    if (asked !== null && now - asked > ANSWER) link.lost("silent");
    else if (asked === null && (now - heard > SILENCE || late(now))) {
      asked = now;
      if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify({ type: "ping", id: 0 }));
      story.doubt(true);
    }
  }, 500);
  link.signal.addEventListener("abort", () => {
    clearInterval(watch);
    socket.close(1000);
  });
  socket.onmessage = ({ data }) => {
    if (link.over) return;
    heard = performance.now();
    if (asked !== null) story.doubt(false);
    asked = null;
    const frame = JSON.parse(data);
    // The figures compare transports, and only this one has members. If their list ends, the next socket asks again.
    const items = frame.items && here.take(frame.items);
    if (items ? items.length === 0 : frame.type === "joined" || frame.topic === here.list) {
      if (frame.advice && frame.advice !== "give_up") link.lost(frame.code, { wait: frame.retry_after_ms });
      return;
    }
    story.meter.got(data);
    switch (frame.type) {
      case "subscribed":
        link.answered(frame);
        for (const first of here.frames(link.node)) socket.send(JSON.stringify(first));
        ready();
        break;
      case "items": link.items(items, frame.cursor); break;
      case "ack": case "error": settled(frame); break;
      case "unsubscribed": case "disconnect":
        link.lost(frame.code, { wait: frame.retry_after_ms, stay: frame.advice === "give_up" });
        break;
      default: break; // Heartbeats, and what later nodes may say.
    }
    story.paint();
  };
  socket.onclose = () => link.lost("cut");
  return socket;
}

const line = (side, from, text) => el("li", { class: side }, el("b", {}, from), el("span", {}, text));

function show({ data, position }, story) {
  const from = data?.from ?? "someone";
  const text = data?.text ?? (typeof data === "string" ? data : JSON.stringify(data));
  const entry = from === me ? line("own", "you", text) : line("other", from, text);
  entry.dataset.position = position;
  story.put(entry);
}
