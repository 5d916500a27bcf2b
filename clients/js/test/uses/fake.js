/* <!----> */
// Says the same to the node behind this page and to the fake one, and keeps what each answers.

import { fakeServer } from "fanfare-client/testing";

/** What differs from node to node, and from run to run. */
const own = new Set(["session", "node", "time", "cursor", "detail", "limits", "remaining_ms"]);

window.talk = async (fake, frames) => {
  const Socket = fake ? fakeServer().options.WebSocket : WebSocket;
  const socket = new Socket(`ws://${location.host}/v1/ws`, "fanfare.v1");
  const heard = [];
  let go = () => {};
  socket.onmessage = ({ data }) => {
    heard.push(JSON.parse(data));
    go();
  };
  await new Promise((done) => (socket.onopen = done));
  const until = async (ready) => {
    while (!heard.some(ready)) await new Promise((done) => (go = done));
  };
  let epoch = "";
  for (const [index, frame] of frames.entries()) {
    const id = index + 1;
    socket.send(JSON.stringify({ ...frame, id }).replaceAll("EPOCH", epoch));
    await until((one) => one.id === id);
    // A real node reads history in the background, so a pong may overtake it.
    const response = heard.find((one) => one.id === id);
    if (response.type === "subscribed" && response.answer !== "latest" && response.from !== response.head) {
      const reachesHead = ({ position, to }) => (position ?? to) === response.head;
      await until((one, at) => at > heard.indexOf(response) && one.items?.some(reachesHead));
    }
    // The ping gives unexpected frames time to arrive.
    socket.send(JSON.stringify({ type: "ping", id: id + 1000 }));
    await until((one) => one.id === id + 1000);
    epoch ||= heard.find(({ position }) => position)?.position.split("-")[0] ?? "";
  }
  socket.close();
  const text = JSON.stringify(heard.filter(({ type }) => type !== "pong" && type !== "heartbeat"), (name, value) => (own.has(name) ? undefined : value));
  // How items are spread over frames says nothing, nor whether an ack or the message comes first.
  // The epoch of a real node is a large number.
  const said = JSON.parse(text.replaceAll(/"\d{3,}-(\d+)"/g, '"7-$1"'));
  const sorted = (value) => (value && typeof value === "object" && !Array.isArray(value) ? Object.fromEntries(Object.entries(value).sort().map(([name, one]) => [name, sorted(one)])) : value);
  return { answers: said.filter(({ type }) => type !== "items").map(sorted), items: said.flatMap(({ items = [] }) => items).map(sorted) };
};
