// How operators find and remove devices, and what deleting a topic does to them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { cliJson, range } from "../support.js";
import { receives, titles } from "./shop.js";

/** @param {Awaited<ReturnType<typeof import("./shop.js").startShop>>} shop */
export function removalTests({ cluster, register, registered, notify, traced }) {
  /** @param {string[]} args */
  const removed = async (...args) => (await cliJson(cluster, "push", "remove", ...args))[0].removed;

  test("devices are listed by topic, and removed by topic, ID or subject", async () => {
    const phone = await register("ida", ["now.band.1", "now.band.2", "now.ida"]);
    await register("ida", ["now.ida"]);
    await register("jon", ["now.band.2"]);
    const listed = await cliJson(cluster, "push", "devices", "--topic=now.band.*");
    assert.deepEqual(listed.map(({ subject, topics }) => `${subject} ${topics}`).sort(), ["ida now.band.1,now.band.2", "jon now.band.2"]);

    await assert.rejects(removed("--topic=now.band.*"), { stderr: /2 devices.*--yes/ });
    assert.equal(await removed("--topic=now.band.*", "--yes"), 2);
    assert.deepEqual([await registered("ida"), await registered("jon")], [[["now.ida"], ["now.ida"]], []]);
    await traced("jon", "device", "pruned");
    assert.deepEqual([await removed("jon", `--device=${phone.id}`), await removed(`--device=${phone.id}`)], [0, 1]);
    assert.deepEqual([await removed("ida"), await registered("ida")], [1, []]);
  });

  test("a removal by time spares later registrations, and covers several pages", async () => {
    const topics = range(1, 100).map((n) => `now.leak.${"x".repeat(200)}.${n}`);
    for (const n of range(1, 30)) await register(`forged${n}`, topics);
    await register("honest", ["now.leak.honest"]);
    const [{ registered: time }] = await cliJson(cluster, "push", "devices", "honest");
    assert.equal(await removed("--topic=now.leak.>", `--before=${time}`, "--yes"), 30);
    assert.deepEqual((await cliJson(cluster, "push", "devices", "--topic=now.leak.>")).map(({ subject }) => subject), ["honest"]);
  });

  test("a removal without a valid condition is refused", async () => {
    for (const args of [[], ["--device="], ["--topic=,"], ["--topic="], ["--before=yesterday"]]) await assert.rejects(removed(...args, "--yes"), { code: 2 });
  });

  test("deleting by pattern also ends the registrations of topics without messages", async () => {
    await register("quiet", ["now.hall.1", "now.quiet"]);
    await cluster.cli("topic", "delete", "now.hall.*", "--yes");
    assert.deepEqual(await registered("quiet"), [["now.quiet"]]);
  });

  test("the devices of a deleted topic get nothing from a new topic of that name", async () => {
    const old = await register("former", ["now.room.7", "now.former"]);
    await notify("now.room.7", "old room");
    await receives(old, "old room");
    await cluster.cli("topic", "delete", "now.room.7");
    const next = await register("member", ["now.room.7"]);
    await notify("now.room.7", "new room");
    await receives(next, "new room");
    assert.deepEqual([titles(old), await registered("former")], [["old room"], [["now.former"]]]);
  });
}
