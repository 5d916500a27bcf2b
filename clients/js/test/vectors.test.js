// The vectors that every client passes: positions, back-off, when to connect again, and the outbox.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { advice, backOff, newCourse } from "../src/course.js";
import { newOutbox } from "../src/outbox.js";
import { above, distance, receive, valid } from "../src/position.js";
import { isCursor, newProgress } from "../src/progress.js";

const read = (name) => JSON.parse(readFileSync(new URL(`../../conformance/vectors/${name}.json`, import.meta.url), "utf8"));

/** What ended an attempt, as the transports tell it. */
const ending = (end) => {
  if (end === "not_connected") return { code: "unreachable" };
  if (end === "cut") return {};
  const { http, close, ...rest } = end;
  return { code: `status_${http ?? close}`, status: http ?? close, ...rest };
};

for (const { name, ...row } of read("positions")) {
  test(`positions: ${name}`, () => {
    if (row.do === "valid") assert.equal(valid(row.text), row.result);
    else if (row.do === "above") assert.equal(above(row.a, row.b), row.result);
    else if (row.do === "distance") assert.equal(distance(row.from, row.to), row.result);
    else if (row.do === "receive") {
      const after = receive(row.position, row.item);
      assert.equal(after !== undefined, row.deliver);
      assert.equal(after ?? row.position, row.result);
    } else assert.fail(`unknown: ${row.do}`);
  });
}

for (const { name, tries, chance, result } of read("back_off")) {
  test(`back-off: ${name}`, () => assert.equal(backOff(tries, chance), result));
}

for (const { name, addresses, steps } of read("course")) {
  test(`course: ${name}`, () => {
    const course = newCourse(addresses);
    for (const step of steps) {
      if (step.good) course.good(step.at);
      else assert.deepEqual(course.end(ending(step.end), step.at, step.chance) ?? "give_up", step.next);
    }
  });
}

for (const { name, steps } of read("outbox")) {
  test(`outbox: ${name}`, () => {
    const outbox = newOutbox(30_000);
    let last = 0;
    const told = ({ id, unknown, why }) =>
      unknown ? { id, outcome: "unknown" } : { id, outcome: "not_placed", code: why?.code ?? "unreachable" };
    for (const step of steps) {
      const { at } = step;
      if (step.push) for (const topic of step.push) outbox.push(++last, { topic }, at);
      else if (step.due) {
        for (const due of step.due) {
          const { id, key_age_ms: age, in_order } = outbox.next(at);
          assert.deepEqual({ id, age, in_order }, due);
        }
        assert.equal(outbox.next(at), undefined);
      } else if (step.answer) {
        const acked = step.with.position && { outcome: "acked", position: step.with.position };
        const row = outbox.answer(step.answer, acked ? undefined : ending(step.with), at, step.chance, (why) => advice(why) === "give_up");
        const { id, ...report } = row ? told(row) : {};
        assert.deepEqual(row ? acked ?? report : null, step.report);
      } else if (step.broken) assert.deepEqual(outbox.broken(at).map(told), step.broken);
      else if (step.expire) assert.deepEqual(outbox.expire(at).map(told), step.expire);
      else assert.fail(`unknown: ${JSON.stringify(step)}`);
    }
  });
}

for (const { name, from, invalid, steps = [] } of read("patterns")) {
  test(`patterns: ${name}`, () => {
    assert.equal(isCursor(from), !invalid);
    let progress = newProgress(from);
    for (const { items, cursor, deliver, stop, saved } of steps) {
      const fresh = progress.receive(items.map((item, index) => ({ ...item, index })), cursor).slice(0, stop && deliver.length);
      assert.deepEqual([fresh.map(({ index }) => index), fresh.at(-1)?.cursor ?? progress.text()], [deliver, saved]);
      if (stop) progress = newProgress(saved);
    }
  });
}
