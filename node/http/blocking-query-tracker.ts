/** Tracks blocking queries and aborts them on client disconnect or server shutdown. */

import { ConsulError } from '../../shared/errors.ts';
import type { Outgoing } from './message.ts';

export type ClosingResponse = Pick<Outgoing, 'destroyed' | 'once' | 'writableFinished'>;

/** Ends all blocking queries at once, so it is not logged for each. */
export const SHUTTING_DOWN = new ConsulError('shutting-down', 503, 'Agent is shutting down');
/** Never sent, since the client has disconnected. */
const CLIENT_GONE = new ConsulError('internal', 500, 'client closed the connection', { applied: 'no' });

/** Invariant: a controller is in `#open` from its creation until its response is closed. */
export class BlockingQueryTracker {
  #isClosing = false;
  readonly #open = new Set<AbortController>();

  /** While closing, new blocking queries are aborted and responses close their connection. */
  get isClosing(): boolean {
    return this.#isClosing;
  }

  /** Returns a signal whose abort reason is the `ConsulError` to respond with. */
  begin(response: ClosingResponse): AbortSignal {
    const controller = new AbortController();
    // The client may have left while its token was resolved, and `close` is not emitted again.
    if (this.#isClosing || response.destroyed) {
      controller.abort(this.#isClosing ? SHUTTING_DOWN : CLIENT_GONE);
      return controller.signal;
    }
    this.#open.add(controller);
    response.once('close', () => {
      this.#open.delete(controller);
      if (!response.writableFinished) controller.abort(CLIENT_GONE);
    });
    return controller.signal;
  }

  abortAll(): void {
    this.#isClosing = true;
    for (const controller of [...this.#open]) controller.abort(SHUTTING_DOWN);
  }
}

/** A signal that aborts only when the client disconnects, so that a short read survives a graceful shutdown. */
export function disconnectSignal(response: ClosingResponse): AbortSignal {
  if (response.destroyed) return AbortSignal.abort(CLIENT_GONE);
  const controller = new AbortController();
  response.once('close', () => {
    if (!response.writableFinished) controller.abort(CLIENT_GONE);
  });
  return controller.signal;
}
