/**
 * Works around two faults of Node.js in starting a child process whose pipes cannot be set up. It patches the prototype
 * because `spawn` and `cluster.fork` close or drop the pipes before they return.
 */

import { ChildProcess } from 'node:child_process';
import { constants } from 'node:os';

interface Pipe {
  /** Negative until the pipe is open. */
  readonly fd: number;
  close(closed?: () => void): void;
}

type Stdio = readonly { readonly type: string; readonly handle: Pipe }[];

interface Internals {
  readonly _handle?: { spawn?: (...args: unknown[]) => number };
  /** Node replaces `stdio` with these entries before it calls the handle. */
  spawn(options: { readonly stdio: Stdio }): unknown;
}

const OUT_OF_DESCRIPTORS: readonly number[] = [-constants.errno.EMFILE, -constants.errno.ENFILE];

let isGuarded = false;

/** Call before starting a child process. Further calls do nothing. */
export function guardFailedSpawns(): void {
  if (isGuarded || process.platform === 'win32') return;
  isGuarded = true;
  const prototype = ChildProcess.prototype as unknown as Internals;
  const { spawn } = prototype;
  prototype.spawn = function (options) {
    const handle = this._handle;
    const start = handle?.spawn;
    if (handle && start)
      handle.spawn = (...args) => {
        const status = start.apply(handle, args);
        if (status !== 0) repair(status, options.stdio);
        return status;
      };
    return spawn.call(this, options);
  };
}

function repair(status: number, stdio: Stdio): void {
  const pipes = stdio.flatMap(({ type, handle }) => (type === 'pipe' ? handle : []));
  const last = pipes.at(-1);
  if (last === undefined) return;
  if (last.fd < 0) {
    // When `socketpair` fails, libuv 1.52 unlinks the process from its list of handles, and again when Node closes it.
    // That leaves pointers to the preceding handle, the last pipe, so freeing that pipe would corrupt the heap.
    // Keep it forever; it holds no descriptor.
    last.close = (closed) => void (closed && setImmediate(closed));
  } else if (OUT_OF_DESCRIPTORS.includes(status)) {
    // Node assumes that no pipe is open after these errors.
    for (const pipe of pipes) pipe.close();
  }
}
