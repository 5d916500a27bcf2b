// A plugin for pusher-js and Laravel Echo that requests missed events after a reconnect.

/** The parts of a pusher-js instance that the plugin uses. */
export interface PusherClient {
  connection: {
    socket_id: string;
    bind_global(callback: (name: string, data: any) => void): unknown;
  };
  channel(name: string): unknown;
  send_event(event: string, data: any, channel?: string): boolean;
  unsubscribe(channel: string): void;
}

/**
 * After each reconnect, every channel receives the events that it missed, once and in order. If some are no longer retained,
 * it first receives the event `pusher:gap`. Client events are not replayed.
 *
 * Call it before subscribing. Calling it again has no effect.
 *
 * @param pusher A pusher-js instance. With Laravel Echo, this is `Echo.connector.pusher`.
 * @returns The same instance.
 */
export function resume<T extends PusherClient>(pusher: T): T;
