// A live score by long polling: a poll waits at the node until there is something, and its answer's
// cursor is the next one's question. The score itself is a value in the topic's state.

import { above, at, el, put } from "./say.js";
import { FIRST, Story } from "./story.js";

const WAIT = 20;
const SLACK = 6000;
export const SCORE = "score";

/** The position that the board reflects. Replayed messages are older, and must not change it. */
let boardAt = null;

export function score(nodes) {
  return new Story("score", nodes, (link) => void polls(link), show);
}

async function polls(link) {
  const { story } = link;
  // The first does not wait: it says where the topic stands, and gives a cursor before any message.
  let first = true;
  while (!link.over) {
    const page = await poll(link, first ? 0 : WAIT);
    if (!page || link.over) return;
    if ((boardAt === null || page.items.some(mayHideScore)) && !(await loadScore(link))) return;
    const stand = page.topics[story.topic];
    if (first) link.answered({ ...stand, cursor: page.items.length > 0 ? null : page.cursor });
    link.items(page.items, page.cursor);
    first = first && page.more;
  }
}

const mayHideScore = ({ type, event, unset }) => type === "gap" || event === "$deleted" || unset === SCORE;

/** Reads the score, however long ago it was set. Returns false if the link has ended. */
async function loadScore(link) {
  const { story } = link;
  try {
    story.meter.asked();
    const signal = AbortSignal.any([link.signal, AbortSignal.timeout(SLACK)]);
    const answer = await fetch(`${link.base}/v1/state?topic=${story.topic}&name=${SCORE}`, { signal, cache: "no-store" });
    const text = await answer.text();
    story.meter.got(text);
    const body = JSON.parse(text);
    if (answer.ok) showScore(story, body.items[0]?.data, body.head);
    // The data of an older release has no state until `fanfare cluster upgrade`.
    else if (body.advice === "give_up") boardAt = "0-0";
    else link.lost(body.code, { wait: body.retry_after_ms });
  } catch {
    link.lost("cut");
  }
  return !link.over;
}

function showScore(story, score, position) {
  boardAt = position;
  story.value = score;
  put(at("goals"), typeof score?.home === "number" ? `${score.home} : ${score.away}` : "– : –");
}

async function poll(link, wait) {
  const { story } = link;
  const query = new URLSearchParams({ topic: story.topic });
  if (wait > 0) query.set("wait", wait);
  if (story.cursor) query.set("cursor", story.cursor);
  else query.set("from", FIRST);
  const patience = AbortSignal.timeout(wait * 1000 + SLACK);
  try {
    story.meter.asked();
    const signal = AbortSignal.any([link.signal, patience]);
    const answer = await fetch(`${link.base}/v1/poll?${query}`, { signal, cache: "no-store" });
    const text = await answer.text();
    story.meter.got(text);
    const page = JSON.parse(text);
    if (answer.ok) return page;
    const stay = page.advice === "give_up" || page.advice === "reauthenticate";
    link.lost(page.code, { wait: page.retry_after_ms, stay });
  } catch {
    link.lost(patience.aborted ? "silent" : "cut");
  }
  return null;
}

function show(message, story) {
  const { data } = message;
  if (typeof data?.home === "number" && above(message.position, boardAt)) showScore(story, data, message.position);
  const minute = data?.minute === undefined ? "" : `${data.minute}′`;
  const text = data?.text ?? (typeof data === "string" ? data : JSON.stringify(data));
  story.put(el("li", { "data-position": message.position }, el("b", {}, minute), ` ${text}`));
}
