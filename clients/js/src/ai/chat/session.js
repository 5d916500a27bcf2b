// One page's part in a chat. It appends the page's actions in order, and shows them on top of the shared state until the log has them.

import { newReader } from "../../access.js";
import { newKey } from "../../content.js";
import { defer, failure, guard } from "../../failure.js";
import { later } from "../../timing.js";
import { claim, openCalls, proceed, stop } from "./actions.js";
import { follow } from "./follower.js";
import { countUnchanged, topicsOf } from "./log.js";
import { newBuilder } from "./reply.js";
import { newRequests } from "./requests.js";

/**
 * @typedef {import("./log.js").Message} Message @typedef {import("./follower.js").State} State @typedef {import("./actions.js").Action} Action
 * @typedef {import("./requests.js").RequestOptions} RequestOptions
 * @typedef {{ messages: Message[], status: "submitted" | "streaming" | "ready" | "error", error?: Error }} View
 *
 * An action that is not in the log yet. `head` and `run` are those of its last request.
 * @typedef {Action & { id: string, request: RequestOptions, done(): void, head?: string, run?: string, stopped?: boolean }} Pending
 */

/** How long other pages leave tools and continuing to the page that acted last, which is where the user is. */
const TAKEOVER_DELAY = 3e3;
/** More actions than a user and the tools of a reply produce while the page is offline. */
const MAX_PENDING = 100;

export class Session {
  #options; #topics; #requests; #reader; #render;
  /** The state that is shown. A new follower's replaces it once it has loaded. @type {State} */
  #state;
  /** @type {Pending[]} */
  #pending = [];
  /** The action of the last entry, if it was this page's. @type {Pending | undefined} */
  #own;
  /** The options of the user's last request, which also apply to those that follow from it. @type {RequestOptions} */
  #request = {};
  /** This page's error. A question that was not sent stays visible, so that `regenerate` can send it. @type {{ error: Error, question?: Message } | undefined} */
  #failed;
  /** The run that this page is stopping. @type {string | undefined} */
  #stopping;
  /** The head at which this page has last planned to run tools or to continue. @type {string | undefined} */
  #planned;
  #users = 0;
  #isLeaving = false;

  /** @param {import("../../../types/ai.js").ChatClass} Chat @param {() => import("./transport.js").Options} options @param {Message[]} stored @param {(view: View) => void} render */
  constructor(Chat, options, stored, render) {
    const { fanfare, id, prefix } = options();
    this.#options = options;
    this.#render = render;
    this.#topics = topicsOf(id, prefix);
    this.#requests = newRequests(options);
    this.#state = { messages: stored, calls: [] };
    this.#reader = newReader(fanfare, this.#topics.log, {
      open: () => this.#follow(Chat),
      ready() {},
      failed: (error) => {
        this.#detach(this.#state.messages);
        this.#fail(error, this.#pending);
      },
      hide: () => {
        this.#detach([]);
        this.#remove(this.#pending);
        this.#request = {};
        this.clearError();
      },
      discard() {},
    });
  }

  /** Follows the chat until the returned function is called, and the page's actions are in the log. */
  connect() {
    this.#users++;
    this.resume();
    return () => {
      this.#users--;
      this.#update();
    };
  }

  resume() {
    this.#planned = undefined;
    this.#start();
    this.#update();
  }

  /** Returns the state as it will be after the page's actions. @returns {State} */
  expected() {
    return this.#pending.reduce((state, action) => {
      const messages = action.decide(state);
      return Array.isArray(messages) ? { ...state, messages } : state;
    }, { ...this.#state });
  }

  /** Resolves when the action and its reply are over. A failure becomes the chat's error. @param {Action} action @param {RequestOptions} [request] @returns {Promise<void>} */
  submit(action, request = this.#request) {
    const { promise, resolve } = defer(), pending = { ...action, id: newKey(), request, done: resolve };
    this.#start();
    this.#request = request;
    this.#failed = undefined;
    if (this.#pending.push(pending) > MAX_PENDING) this.#fail(failure({ code: "too_many", detail: "too many changes are waiting: try again when the page is online" }), [pending]);
    else this.#update();
    return promise;
  }

  stop() {
    const turns = this.#pending.filter(({ kind }) => kind === "turn");
    for (const turn of turns) {
      turn.stopped = true;
      // This keeps the model from starting. If it fails, the action below stops the run, or reports why it cannot.
      if (turn.run) this.#requests.stop(turn.run, turn.request, () => this.#pending.includes(turn)).catch(() => {});
    }
    return this.submit(stop([this.#state.exchange, ...turns.map(({ id }) => id)]));
  }

  clearError() {
    this.#failed = this.#state.error = undefined;
    this.#update();
  }

  /** @param {import("../../../types/ai.js").ChatClass} Chat */
  #follow(Chat) {
    const follower = follow(this.#options().fanfare, this.#topics, this.#state.messages, {
      build: (...reply) => newBuilder(Chat, this.#options(), ...reply),
      entry: (entry) => follower.state.loaded && this.#onEntry(entry),
      data: (part) => this.#options().onData?.(part),
      changed: () => {
        if (this.#state !== follower.state) this.#failed = undefined;
        this.#state = follower.state;
        this.#update();
      },
      replied: (result) => {
        const { messages, error } = this.#state, { onError, onFinish } = this.#options();
        this.#update();
        if (error) guard(() => onError?.(error));
        guard(() => onFinish?.({ ...result, messages, isError: Boolean(error), isDisconnect: false }));
      },
    });
    return follower;
  }

  #start() {
    this.#isLeaving = false;
    this.#reader.start();
  }

  /** Keeps only the messages, because nothing follows the log any more. @param {Message[]} messages */
  #detach(messages) {
    this.#state = { messages, calls: [] };
    this.#stopping = this.#planned = undefined;
    this.#own?.done();
  }

  /** @param {import("./log.js").Entry} entry */
  #onEntry({ id, kind }) {
    this.#own?.done();
    this.#own = this.#pending[0]?.id === id ? this.#pending.shift() : undefined;
    if (kind === "turn") this.#failed = undefined;
    if (kind === "claim" && this.#own) for (const call of openCalls(this.#state)) this.#runTool(call);
  }

  /** @param {import("./reply.js").ToolCall} toolCall */
  async #runTool(toolCall) {
    try {
      await this.#options().onToolCall?.({ toolCall });
    } catch (/** @type {any} */ error) {
      this.#fail(error, []);
    }
  }

  /** @param {Pending[]} actions */
  #remove(actions) {
    this.#pending = this.#pending.filter((action) => !actions.includes(action));
    for (const action of actions) action.done();
  }

  /** @param {Error} error @param {Pending[]} actions */
  #fail(error, actions) {
    this.#failed = { error, question: actions.find(({ question }) => question)?.question };
    this.#remove(actions);
    this.#update();
    guard(() => this.#options().onError?.(error));
  }

  #update() {
    const { run, head } = this.#state;
    if (run) this.#interrupt(run);
    else this.#own?.done();
    if (head) this.#advance(head);
    this.#render(this.#view());
    if (this.#users || this.#pending.length || this.#isLeaving) return;
    this.#isLeaving = true;
    this.#reader.linger(() => this.#detach(this.#state.messages));
  }

  /** @returns {View} */
  #view() {
    const state = this.expected(), { error = state.error, question } = this.#failed ?? {};
    const messages = question ? [...state.messages, question] : state.messages;
    const waits = (/** @type {Pending} */ action) => action.kind === "turn" && !action.stopped && action.decide(this.#state);
    if (this.#pending.some(waits)) return { messages, status: "submitted" };
    if (state.run) return { messages, status: state.streaming ? "streaming" : "submitted", error };
    return { messages, status: error ? "error" : "ready", error };
  }

  /** Stops the run if an action needs that. @param {string} run */
  #interrupt(run) {
    const waiting = this.#pending.filter((action) => action.interrupts && Array.isArray(action.decide(this.#state)));
    if (!waiting.length || this.#stopping === run) return;
    const isWanted = () => this.#state.run === run;
    this.#stopping = run;
    this.#requests.stop(run, this.#request, isWanted).catch((error) => {
      if (!isWanted()) return;
      this.#stopping = undefined;
      this.#fail(error, waiting);
    });
  }

  /** Sends the first action that still applies. @param {string} head */
  #advance(head) {
    for (let action; (action = this.#pending[0]); ) {
      if (action.head === head) return;
      const decision = action.decide(this.#state);
      if (Array.isArray(decision)) this.#send(action, head, decision);
      else if (decision) this.#fail(decision, [action]);
      else this.#remove([action]);
    }
    if (this.#planned === head || !this.#state.active) return;
    this.#planned = head;
    later(() => this.#carryOn(head).catch((error) => this.#fail(error, [])), this.#own ? 0 : TAKEOVER_DELAY);
  }

  /** @param {Pending} action @param {string} head @param {Message[]} messages */
  #send(action, head, messages) {
    const { id, kind } = action, isTurn = kind === "turn";
    // A turn always has its last message, so that a page can follow the run even if all before it has expired.
    const kept = countUnchanged(this.#state.messages, isTurn ? messages.slice(0, -1) : messages);
    const tail = kind === "claim" || kind === "stop" ? {} : { after: messages[kept - 1]?.id, count: messages.length - kept };
    const isWanted = () => this.#pending[0] === action && this.#state.head === head;
    action.head = head;
    this.#requests.append(() => {
      // Each attempt has its own run, because an earlier one may have died after opening its topic.
      action.run = isTurn && !action.stopped ? newKey() : undefined;
      return { messages: isTurn ? messages : messages.slice(kept), change: { id, kind, topic: this.#topics.log, head, run: action.run, ...tail } };
    }, action.request, isWanted).catch((error) => isWanted() && this.#fail(error, this.#pending));
  }

  /** Claims the reply's tools, or lets the model continue if the application wants that. @param {string} head */
  async #carryOn(head) {
    const state = this.#state, { onToolCall, sendAutomaticallyWhen } = this.#options();
    const isDue = () => this.#state.head === head && !this.#pending.length && (this.#users > 0 || this.#own);
    if (!isDue()) return;
    if (onToolCall && this.#users && claim(state).decide(state)) this.submit(claim(state));
    else if ((await sendAutomaticallyWhen?.({ messages: state.messages })) && isDue()) this.submit(proceed(state, true));
  }
}
