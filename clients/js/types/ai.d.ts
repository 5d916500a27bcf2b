// Resumable streams of text for Vercel's AI SDK, with the methods of the package `resumable-stream` 2.2. Use it in your backend.

import type { EndReason, Fanfare } from "./index.js";

/** Creates a context. It holds no connection of its own, so you may create one for each request. */
export function createResumableStreamContext(options: CreateResumableStreamContextOptions): ResumableStreamContext;

export interface CreateResumableStreamContextOptions {
  /** A client that may publish and subscribe to the topics below `prefix`, which need the rule `end_after`. */
  fanfare: Fanfare;
  /** Keeps a serverless function running until a promise settles, such as `after` of Next.js. A long-running server needs none. */
  waitUntil?: ((promise: Promise<unknown>) => void) | null;
  /** A stream's topic is this, a dot, and its id escaped as one segment. Default: `run`. */
  prefix?: string;
  /** Whether a stream that has ended can still be read. Default: `false`, so that the result is `null`. */
  replay?: boolean;
}

/**
 * A returned stream closes if its topic ends as `done` or `stopped`. Otherwise it fails after its last text, with a `Failure` whose
 * code is `topic_ended` (see its `end`), or `gap` if a part of the text is no longer retained.
 *
 * `skipCharacters` leaves out that many UTF-16 code units at the start of a resumed stream.
 */
export interface ResumableStreamContext {
  /**
   * Publishes the stream that `makeStream` returns, whether or not the result is read or cancelled. If that stream fails, the topic
   * ends as `failed`. An id is used once: if it is taken or was stopped, `makeStream` is not called, and that stream is resumed.
   */
  createNewResumableStream(streamId: string, makeStream: () => ReadableStream<string>, skipCharacters?: number): Promise<ReadableStream<string> | null>;
  /** The same as `createNewResumableStream`. Of several callers with one id, exactly one creates the stream. */
  resumableStream(streamId: string, makeStream: () => ReadableStream<string>, skipCharacters?: number): Promise<ReadableStream<string> | null>;
  /** Reads a stream from its start. The result is `undefined` if there is none, and `null` if it has ended. */
  resumeExistingStream(streamId: string, skipCharacters?: number): Promise<ReadableStream<string> | null | undefined>;
  /** Returns `null` if there is no such stream, `true` while it is written, and `"DONE"` once it has ended for any reason. */
  hasExistingStream(streamId: string): Promise<null | true | "DONE">;
  /** Stops a stream, from any process, even before it is created. Resolves with the reason of its first end. */
  stop(streamId: string): Promise<EndReason>;
  /**
   * Returns the `abortSignal` for `streamText`, in the process that writes the stream. It aborts when the stream is stopped or
   * abandoned. You may call it up to ten minutes before the stream is created.
   */
  signal(streamId: string): AbortSignal;
}
