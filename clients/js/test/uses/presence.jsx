/* <!--<div id="root"></div>--> */
// An app on the fake node that is in a room, and keeps the joins and leaves that it sends.

import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { connect } from "fanfare-client";
import { FanfareProvider, usePresence } from "fanfare-client/react";
import { fakeServer } from "fanfare-client/testing";

const server = fakeServer();
const frames = [];
class Counted extends server.options.WebSocket {
  send(text) {
    const { type, member } = JSON.parse(text);
    if (type === "join" || type === "leave") frames.push(`${type} ${member ?? ""}`.trim());
    super.send(text);
  }
}
const client = connect("http://fake", { ...server.options, WebSocket: Counted });

function Room({ member, name }) {
  const { members, state, error } = usePresence("chat", { join: { member, data: { name } } });
  return <p>{`${state}: ${members.map(({ data }) => data.name).join(", ")}${error ? ` (${error.code})` : ""}`}</p>;
}

function App() {
  const [me, setMe] = useState({ member: "anna", name: "Anna" });
  window.be = setMe;
  return me ? <Room key={me.key} member={me.member} name={me.name} /> : <p>away</p>;
}

Object.assign(window, { server, frames });
createRoot(document.getElementById("root")).render(<StrictMode><FanfareProvider client={client}><App /></FanfareProvider></StrictMode>);
