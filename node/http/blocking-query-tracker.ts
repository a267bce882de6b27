/** Tracks blocking queries and aborts them on client disconnect or server shutdown. */

import { CancellationSignal } from '../../shared/async/cancellation.ts';
import type { Signal } from '../../shared/async/signal.ts';
import { Slots } from '../../shared/collections/slots.ts';
import { ConsulError } from '../../shared/errors.ts';
import type { Outgoing } from './message.ts';

export type ClosingResponse = Pick<Outgoing, 'destroyed' | 'once' | 'writableFinished'>;

/** Ends all blocking queries at once, so it is not logged for each. */
export const SHUTTING_DOWN = new ConsulError('shutting-down', 503, 'Agent is shutting down');
/** Never sent, since the client has disconnected. */
const CLIENT_GONE = new ConsulError('internal', 500, 'client closed the connection', { applied: 'no' });

/** Invariant: a signal is in `#open` from its creation until its response is closed. */
export class BlockingQueryTracker {
  #isClosing = false;
  readonly #open = new Slots<CancellationSignal>();

  /** While closing, new blocking queries are aborted and responses close their connection. */
  get isClosing(): boolean {
    return this.#isClosing;
  }

  /** Returns a signal whose abort reason is the `ConsulError` to respond with. */
  begin(response: ClosingResponse): Signal {
    const signal = new CancellationSignal();
    // The client may have left while its token was resolved, and `close` is not emitted again.
    if (this.#isClosing || response.destroyed) {
      signal.abort(this.#isClosing ? SHUTTING_DOWN : CLIENT_GONE);
      return signal;
    }
    const slot = this.#open.add(signal);
    response.once('close', () => {
      this.#open.remove(slot);
      if (!response.writableFinished) signal.abort(CLIENT_GONE);
    });
    return signal;
  }

  abortAll(): void {
    this.#isClosing = true;
    for (const signal of this.#open.all()) signal.abort(SHUTTING_DOWN);
  }
}

/** A signal that aborts only when the client disconnects, so that a short read survives a graceful shutdown. */
export function disconnectSignal(response: ClosingResponse): Signal {
  const signal = new CancellationSignal();
  if (response.destroyed) signal.abort(CLIENT_GONE);
  else
    response.once('close', () => {
      if (!response.writableFinished) signal.abort(CLIENT_GONE);
    });
  return signal;
}
