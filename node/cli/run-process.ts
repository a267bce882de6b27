/** Connects a command tree to the process: its arguments, streams, signals and exit code. */

import { realEnv } from '../../shared/env.ts';
import type { CliIo } from '../cli-runtime/io.ts';
import type { CommandGroup } from './command.ts';
import { dispatch } from './dispatch.ts';

/**
 * Installs the signal handlers on first use, after which signals abort the command instead of killing the
 * process. Commands that never use it, such as a simple request to a hung agent, terminate immediately.
 */
const interrupted = once((): AbortSignal => {
  const interruption = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => interruption.abort(signal));
  // A lost terminal can send this signal twice: once from the shell and once from the kernel.
  process.on('SIGHUP', () => interruption.abort('SIGHUP'));
  return interruption.signal;
});

const io: CliIo = {
  out: (text) => void process.stdout.write(text),
  flush: () => flushed(process.stdout),
  err: (text) => void process.stderr.write(text),
  async readStdin(maxBytes = Infinity) {
    const chunks: Uint8Array[] = [];
    let length = 0;
    for await (const chunk of process.stdin as AsyncIterable<Uint8Array>) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > maxBytes) break;
    }
    return Buffer.concat(chunks);
  },
  async readLine() {
    const { createInterface } = await import('node:readline');
    for await (const line of createInterface({ input: process.stdin })) return line;
    return '';
  },
  isOutTerminal: process.stdout.isTTY === true,
  isErrTerminal: process.stderr.isTTY === true,
  env: process.env,
  clock: realEnv.clock,
  get interrupted() {
    return interrupted();
  },
};

export function runProcess(root: CommandGroup): void {
  const args = process.argv.slice(2);

  let hasLostOutput = false;
  // There is nowhere left to report this.
  process.stderr.on('error', () => undefined);
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // A closed pipe, as with `head`, or a terminal that has hung up is not an error.
    if (hasLostOutput || error.code === 'EPIPE' || (error.code === 'EIO' && process.stdout.isTTY)) return;
    hasLostOutput = true;
    process.stderr.write(`Error writing to standard output: ${error.message}\n`);
  });
  // A command runs on, since it may hold a lock or be copying data, but fails in the end. An agent's output is only its log.
  process.on('exit', () => {
    if (hasLostOutput && args[0] !== 'agent') process.exitCode ||= 1;
  });

  // By default Node would open an inspector to all local users. The agent adds its own handler for this signal.
  process.on('SIGUSR1', () => undefined);

  void dispatch(root, args, io).then((code) => {
    process.exitCode = code;
    // Exit once the output is flushed, even if open handles would keep the event loop alive.
    if (args[0] === 'agent') realEnv.clock.setTimer(200, () => process.exit());
    void flushed(process.stdout)
      .then(() => flushed(process.stderr))
      .then(() => process.exit());
  });
}

/** Also waits for the `error` event of a failed write, which follows its callback. */
function flushed(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => {
    if (stream.writableLength === 0) setImmediate(resolve);
    else stream.write('', () => setImmediate(resolve));
  });
}

function once<T>(make: () => T): () => T {
  let made: T | undefined;
  return () => {
    made ??= make();
    return made;
  };
}
