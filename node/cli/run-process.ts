/** Connects a command tree to the process: its arguments, streams, signals and exit code. */

import { realEnv } from '../../shared/env.ts';
import type { CliIo, CommandGroup } from './command.ts';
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
  flush: () => new Promise((resolve) => process.stdout.write('', () => resolve())),
  err: (text) => void process.stderr.write(text),
  async readStdin() {
    const chunks: Uint8Array[] = [];
    for await (const chunk of process.stdin) chunks.push(chunk as Uint8Array);
    return Buffer.concat(chunks);
  },
  async readLine() {
    const { createInterface } = await import('node:readline');
    for await (const line of createInterface({ input: process.stdin })) return line;
    return '';
  },
  isErrTerminal: process.stderr.isTTY === true,
  env: process.env,
  clock: realEnv.clock,
  get interrupted() {
    return interrupted();
  },
};

export function runProcess(root: CommandGroup): void {
  const args = process.argv.slice(2);

  // A closed pipe, as with `head`, or a terminal that has hung up is not an error.
  for (const stream of [process.stdout, process.stderr])
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EPIPE' && !(error.code === 'EIO' && stream.isTTY)) throw error;
    });

  // By default Node would open an inspector to all local users. The agent adds its own handler for this signal.
  process.on('SIGUSR1', () => undefined);

  void dispatch(root, args, io).then((code) => {
    process.exitCode = code;
    // Exit once the output is flushed, even if open handles would keep the event loop alive.
    if (args[0] === 'agent') realEnv.clock.setTimer(200, () => process.exit());
    process.stdout.write('', () => process.stderr.write('', () => process.exit()));
  });
}

function once<T>(make: () => T): () => T {
  let made: T | undefined;
  return () => {
    made ??= make();
    return made;
  };
}
