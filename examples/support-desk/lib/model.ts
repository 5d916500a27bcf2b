// A scripted model, so that the example needs no API key. With a real one, the body of `model` is:
//   return streamText({ model: "…", messages: await convertToModelMessages(messages), abortSignal: signal }).toUIMessageStream();

import { setTimeout } from "node:timers/promises";
import { createUIMessageStream, type UIMessage, type UIMessageChunk } from "ai";

export async function model(messages: UIMessage[], signal: AbortSignal): Promise<ReadableStream<UIMessageChunk>> {
  const prompt = messages.at(-1)?.parts.find((part) => part.type === "text")?.text;
  const reply = `Thank you for reporting “${prompt}”. Please switch the device off, wait for ten seconds, and switch it on again. ` +
    "If that does not help, tell us when it began and what you see on the display. A colleague will then take over, " +
    "and you can follow every step in this ticket.";
  return createUIMessageStream({
    async execute({ writer }) {
      writer.write({ type: "text-start", id: "text" });
      for (const delta of reply.split(/(?<= )/)) {
        await setTimeout(120, undefined, { signal });
        writer.write({ type: "text-delta", id: "text", delta });
      }
      writer.write({ type: "text-end", id: "text" });
    },
  });
}
