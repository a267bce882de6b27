/** Tracks zlib's work in the thread pool, so that simulated time can stand still until it is done. */

import type { Transform } from 'node:stream';
import { Gzip } from 'node:zlib';

export interface ZlibTracker extends Disposable {
  readonly isBusy: () => boolean;
}

export function trackZlib(): ZlibTracker {
  // The prototype that all zlib streams share.
  const prototype: Transform = Object.getPrototypeOf(Gzip.prototype);
  const transform = prototype._transform;
  let pending = 0;
  prototype._transform = function (chunk, encoding, done) {
    pending++;
    transform.call(this, chunk, encoding, (error) => {
      pending--;
      done(error);
    });
  };
  return {
    isBusy: () => pending > 0,
    [Symbol.dispose]() {
      prototype._transform = transform;
    },
  };
}
