/** Tracks blocking queries and aborts them on client disconnect or server shutdown. */

import { ConsulError } from '../../shared/errors.ts';
import type { Outgoing } from './message.ts';

export type ClosingResponse = Pick<Outgoing, 'once' | 'writableFinished'>;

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
    if (this.#isClosing) {
      controller.abort(shuttingDown());
      return controller.signal;
    }
    this.#open.add(controller);
    response.once('close', () => {
      this.#open.delete(controller);
      if (!response.writableFinished) controller.abort(clientGone());
    });
    return controller.signal;
  }

  abortAll(): void {
    this.#isClosing = true;
    for (const controller of [...this.#open]) controller.abort(shuttingDown());
  }
}

/** Never sent, since the client has disconnected. */
function clientGone(): ConsulError {
  return new ConsulError('internal', 500, 'client closed the connection', { applied: 'no' });
}

function shuttingDown(): ConsulError {
  return new ConsulError('shutting-down', 503, 'Agent is shutting down');
}
