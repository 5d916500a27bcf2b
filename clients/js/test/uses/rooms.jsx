/* <!--<style>
table { font: 13px system-ui; border-collapse: collapse; }
td, th { padding: 2px 12px; text-align: left; white-space: nowrap; }
[data-state=refused] { color: #b00; }
</style><table><thead><tr><th>user<th>connection<th>lobby<th>project<th>team<tbody id="root"></table>--> */
// Many users in one page, each with a client of its own, and the rooms that each sees.

import { memo, StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { connect } from "fanfare-client";
import { FanfareProvider, useStatus, useTopic } from "fanfare-client/react";

const { searchParams } = new URL(location.href);
const ports = searchParams.get("ports").split(",");

const users = Array.from({ length: Number(searchParams.get("users")) }, (_, index) => {
  const name = `u${index}`;
  const via = ["ws", "sse", "poll"][index % 3];
  // A browser has six connections to each host name, so each user gets a name of this machine.
  const client = connect(ports.map((port) => `http://${name}.localhost:${port}`), {
    transports: [via],
    timeout: 120_000,
    async token(why, { topics }) {
      const response = await fetch(`/token?${new URLSearchParams({ user: name, topics })}`);
      return response.text();
    },
  });
  return { name, client };
});

const Room = memo(function Room({ topic }) {
  const { state, rows } = useTopic(topic, { last: 1000 });
  return <td data-topic={topic} data-state={state}>{rows.map((row) => (row.type === "gap" ? "gap" : row.data)).join(" ")}</td>;
});

function Connection() {
  const { state, via } = useStatus();
  return <td>{via ?? state}</td>;
}

function App() {
  const [rooms, setRooms] = useState(["lobby", "project"]);
  window.openRoom = (room) => setRooms([...rooms, room]);
  return users.map(({ name, client }) => (
    <FanfareProvider key={name} client={client}>
      <tr><th>{name}</th><Connection />{rooms.map((room) => <Room key={room} topic={room} />)}</tr>
    </FanfareProvider>
  ));
}

window.clients = users.map(({ client }) => client);
createRoot(document.getElementById("root")).render(<StrictMode><App /></StrictMode>);
