/* <!--<div id="root"></div>--> */
// An app on the fake node that counts what the hooks send.

import { StrictMode, useState } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { connect } from "fanfare-client";
import { FanfareProvider, useFold, usePublish, useStatus, useTopic } from "fanfare-client/react";
import { fakeServer } from "fanfare-client/testing";

const server = fakeServer();
const frames = [];
const { WebSocket } = server.options;
class Counted extends WebSocket {
  send(text) {
    frames.push(JSON.parse(text).type);
    super.send(text);
  }
}
const client = connect("http://fake", { ...server.options, WebSocket: Counted });
let renders = 0;

function Chat({ topic }) {
  const { rows, send } = useTopic(topic);
  const { latest } = useTopic(topic);
  const all = useFold("run.1", (text, { data }) => text + data, "");
  const publish = usePublish();
  renders += 1;
  return <>
    <ul>{rows.map(({ id, data }) => <li key={id}>{data}</li>)}</ul>
    <output>{latest}</output><p id="all">{all}</p>
    <button id="send" onClick={() => send("sent")}>Send</button>
    <button id="publish" onClick={() => publish(topic, "published")}>Publish</button>
  </>;
}

function Total() {
  const [topic, setTopic] = useState(null);
  const [error, setError] = useState();
  window.total = setTopic;
  const count = useFold(topic, (n) => n + 1, 0, { onError: setError });
  return <b>{error?.code ?? count}</b>;
}

function App() {
  const [page, setPage] = useState("chat.1");
  window.go = (next) => flushSync(() => setPage(next));
  return <><i>{useStatus().state}</i>{page && <Chat topic={page} />}<Total /></>;
}

Object.assign(window, { server, frames, client, renders: () => renders });
createRoot(document.getElementById("root")).render(<StrictMode><FanfareProvider client={client}><App /></FanfareProvider></StrictMode>);
