// Chats and resumable streams for Vercel's AI SDK 6 and 7. This module imports neither that SDK nor React.

import type { EndReason, Fanfare } from "./index.js";

/** Creates the two routes of your chats, which share one address. They hold no state, so you may create them for each request. */
export function createChatRoutes<M = any>(options: ChatRoutesOptions<M>): Record<"POST" | "DELETE", (request: Request) => Promise<Response>>;

export interface ChatRoutesOptions<M = any> extends Pick<CreateResumableStreamContextOptions, "waitUntil"> {
  /** A client that may publish and subscribe to `ai.CHAT` and `run.CHAT.*`. The latter need the rule `end_after`. */
  fanfare: Fanfare;
  /**
   * Returns the chunks of a reply, as `toUIMessageStream` and `createUIMessageStream` do. A repeated request does not call it again.
   * If it throws, the error is logged, and the reply fails on all devices.
   */
  reply(turn: ChatRequest & { messages: M[]; abortSignal: AbortSignal }): ReadableStream<unknown> | PromiseLike<ReadableStream<unknown>>;
  /** Called before each request has any effect. Only `true` allows it, and a response is sent as the refusal. Default: all are allowed. */
  authorize?(request: ChatRequest): boolean | Response | PromiseLike<boolean | Response>;
  /** Precedes the names of the topics, as `t.acme` does in `t.acme.ai.CHAT`. */
  prefix?: string;
}

export interface ChatRequest {
  /** The chat's id. */
  id: string;
  /** Its body has been read. */
  request: Request;
  /** The JSON of a `POST`, with its `messages` and the members of the page's option `body`, or the query of a `DELETE`. */
  body: Record<string, any>;
}

/** Creates a chat that all devices share, and its transport. In React, `useSharedChat` of `fanfare-client/ai/react` does this. */
export function createChatTransport<C extends ChatClass>(Chat: C, options: ChatConnection & ChatInit<C>): ChatTransport<InstanceType<C>>;

/** A `ChatTransport` of the AI SDK. It serves only its own `chat`, into which it also writes what other devices do. */
export interface ChatTransport<C> {
  readonly chat: C;
  /** Keeps `chat` current until the returned function is called. Leaving does not stop a reply. */
  connect(): () => void;
  /** The chat calls this to ask for a reply. The stream closes when the chat has all of it. */
  sendMessages(options: ChatRequestOptions & { messages: ChatMessage[]; trigger: string; metadata?: unknown }): Promise<ReadableStream<never>>;
  /** The chat calls this for `resumeStream`, which is needed only to try again after a topic was refused. */
  reconnectToStream(): Promise<null>;
}

/** The class `Chat` of `@ai-sdk/react`, or another subclass of `AbstractChat` that brings its own state. */
export type ChatClass = new (init: any) => any;

/** The SDK's options, such as `messages` and `onToolCall`. `onData`, `onFinish` and `onError` are called on each device that sees a reply arrive. */
export type ChatInit<C extends ChatClass> = Omit<ConstructorParameters<C>[0], "id" | "transport" | "experimental_queue">;

export interface ChatConnection {
  /** A client that may subscribe to `ai.CHAT` and `run.CHAT.*`, where `CHAT` is `segment(id)`. */
  fanfare: Fanfare;
  id: string;
  /** The same as that of the routes. */
  prefix?: string;
  /** The address of the routes. Default: `/api/chat`. */
  api?: string;
  headers?: Resolvable<Record<string, string> | Headers>;
  /** Further members for the JSON of each `POST`, other than `id`, `messages` and `change`. */
  body?: Resolvable<object>;
  credentials?: "omit" | "same-origin" | "include";
  fetch?: typeof fetch;
}

/** A value, or a function that is called for each request. */
export type Resolvable<T> = T | (() => T | PromiseLike<T>);

export interface ChatRequestOptions {
  headers?: Record<string, string> | Headers;
  body?: object;
}

/** What the library needs of the SDK's `UIMessage`. */
export interface ChatMessage {
  id: string;
  role: string;
  parts: any[];
}

/**
 * Adds a comment between two server-sent events after each 10 s of silence, so that proxies keep the response open. A reader that
 * uses `skipCharacters` must not count the comments.
 */
export function withHeartbeats(events: ReadableStream<string>): ReadableStream<string>;

/** Creates a context with the methods of the package `resumable-stream` 2.2. It holds no connection, so you may create one for each request. */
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
