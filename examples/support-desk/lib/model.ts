// A scripted model, so that the example needs no API key. With Vercel's AI SDK, the body of `model` is:
//   yield* streamText({ model: "…", prompt, abortSignal: signal }).textStream;

import { setTimeout } from "node:timers/promises";

export async function* model(prompt: string, signal: AbortSignal): AsyncIterable<string> {
  const reply = `Thank you for reporting “${prompt}”. Please switch the device off, wait for ten seconds, and switch it on again. ` +
    "If that does not help, tell us when it began and what you see on the display. A colleague will then take over, " +
    "and you can follow every step in this ticket.";
  for (const word of reply.split(/(?<= )/)) {
    await setTimeout(120, undefined, { signal });
    yield word;
  }
}
