// A streamed AI response. This page plays the backend too: it writes made-up words to a topic that ends, on a client of its
// own. The name of that topic is a value, so a reload or a second tab finds the response.

import { admin } from "/v1/client/admin.js";
import { connect } from "/v1/client/index.js";
import { state } from "/v1/client/state.js";
import { at, pause, put } from "./say.js";

const CURRENT = "demo.reply";
const END_AFTER = "5s";
const WORD_PAUSE = 160;
const TEXT = "Each word of this response is a message in a topic of its own. Kill a node, and the response continues where it was. "
  + "Open this page in a second tab: it shows the same words, and its Stop button works too. The writer learns of a Stop when its "
  + "next word is refused, so it needs no second channel. If the writer dies, the cluster ends the topic, and no reader waits for ever.";
const RESULTS = {
  done: "Done. The topic has ended, and takes no more messages.",
  stopped: "Stopped. The topic has ended, and the writer's next word is refused.",
  abandoned: `Abandoned. The writer was silent for ${END_AFTER}, so the cluster ended the topic.`,
};

/** @param {import("fanfare-client").Run} run */
async function write(run) {
  try {
    for (const word of TEXT.split(" ")) {
      await run.write(`${word} `);
      await pause(WORD_PAUSE);
    }
    await run.end();
  } catch (error) {
    // After a Stop, and after the writer was killed, the readers learn the result from the topic.
    if (!run.signal.aborted) throw error;
  }
}

/** @param {string[]} urls The addresses of the nodes. */
export function offerReply(urls) {
  const client = connect(urls), current = state(client, CURRENT);
  let topic = "", isOpen = false, isStarting = false, reader = null, writer = null;

  function paint() {
    at("reply-ask").disabled = isOpen || isStarting;
    at("reply-stop").disabled = !isOpen;
    at("reply-kill").disabled = !isOpen || !writer;
  }

  /** @param {string} text */
  function say(text) {
    put(at("reply-state"), text);
    paint();
  }

  /** @param {string} name */
  function follow(name) {
    reader?.close();
    topic = name;
    isOpen = true;
    at("reply-text").replaceChildren();
    say("Writing…");
    reader = client.subscribe(name, ({ data }) => at("reply-text").append(String(data)), {
      from: "first",
      gap: () => at("reply-text").append("… "),
      end(reason) {
        isOpen = false;
        say(RESULTS[reason] ?? "The writer has failed.");
      },
    });
    // A topic that does not exist never ends.
    const own = reader;
    const lost = () => {
      if (reader !== own) return;
      isOpen = false;
      say("The response has been deleted.");
    };
    own.ready.then(() => own.head?.endsWith("-0") && lost(), () => {});
    own.done.catch(lost);
  }

  async function ask() {
    const name = `${CURRENT}.${Date.now()}`, own = connect(urls);
    writer = own;
    try {
      let run;
      isStarting = true;
      say("Starting…");
      try {
        await admin(client).setRule(CURRENT, { state: "shared" }, { mayDrop: false });
        await admin(client).setRule(`${CURRENT}.*`, { end_after: END_AFTER }, { mayDrop: false });
        run = await own.open(name);
        await current.set("topic", name);
      } finally {
        isStarting = false;
      }
      paint();
      await write(run);
    } finally {
      if (writer === own) writer = null;
      void own.close();
    }
  }

  /** @param {string} id @param {() => unknown} action */
  const onClick = (id, action) => at(id).addEventListener("click", async () => {
    try {
      await action();
    } catch (error) {
      say(`That failed: ${error.message}`);
    }
  });
  onClick("reply-ask", ask);
  onClick("reply-stop", () => client.stop(topic));
  onClick("reply-kill", () => {
    void writer.close();
    writer = null;
    say("The writer is gone, and has told nobody…");
  });
  current.subscribe(({ values }) => {
    const name = values.get("topic")?.data;
    if (typeof name === "string" && name !== topic) follow(name);
  });
  paint();
}
