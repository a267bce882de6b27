/** `lock`: runs a command while holding a lock or a semaphore slot. */

import { RequestError } from '../../../../shared/client/transport.ts';
import { pause } from '../../../../shared/env.ts';
import { messageOf, withErrorPrefix } from '../../../../shared/errors.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { type Child, startChild } from '../../child-process.ts';
import { type ClientCall, clientCommand } from '../../client-command.ts';
import { bool, duration, int, text } from '../../command.ts';
import { acquireLock } from './hold.ts';
import { keyLock } from './key-lock.ts';
import { semaphore } from './semaphore.ts';

const KILL_GRACE_MS = 5000;
/** Used only with `-child-exit-code`. */
const EXIT_CHILD_FAILED = 2;

const FLAGS = {
  'child-exit-code': bool('Report a failed child with exit code 2. Default: the failure is only printed.'),
  'monitor-retry': int(
    'How many 500 responses to retry, a second apart, while watching the lock. Default 3.',
    3,
  ),
  n: int('Number of lock holders: 1 is a lock, more is a semaphore. Default 1.', 1),
  name: text('Name of the session. Default: "Consul lock".'),
  'pass-stdin': bool('Pass standard input to the child process.'),
  shell: bool('Pass the command to a shell. The default; -shell=false runs it directly.', true),
  timeout: duration(
    'Give up if the lock is still taken after this long, such as 30s. Default: no limit.',
    '0s',
  ),
  try: duration('Deprecated. Use -timeout.', '0s'),
  verbose: bool('Print progress messages.'),
};

export const command = clientCommand({
  synopsis: 'Runs a command under a distributed lock',
  usage: `Usage: proconsul lock [options] prefix child...

  Waits for the lock under a KV prefix, runs the child command, and releases
  the lock afterwards. If the lock is lost or can no longer be confirmed, the
  child receives SIGTERM, followed by SIGKILL after 5 seconds.

  If the child has an --env-file argument, put -- before the prefix. Node.js
  otherwise reads that file itself.

  All callers that use the same prefix compete for one lock, the key
  PREFIX/.lock, on any host. An -n above 1 turns it into a semaphore with that
  many slots.

      $ proconsul lock backup ./backup.sh`,
  flags: FLAGS,
  async run(call) {
    const { args, client, flags, io } = call;
    const [given = '', ...words] = args;
    const { n: limit, 'monitor-retry': monitorRetries } = flags;
    const timeoutMs = flags.try || flags.timeout;
    if (monitorRetries < 0) throw new Error("Number for 'monitor-retry' must be >= 0");
    if (limit < 1) throw new Error('Lock holder limit must be positive');
    if (words.length === 0) throw new Error('Key prefix and child command must be specified');
    if (timeoutMs < 0) throw new Error('Timeout must be positive');
    const prefix = given.replace(/^\//, '');
    if (limit > 1 && prefix === '') throw new Error('Lock setup failed: missing prefix');
    await withErrorPrefix('Error querying Consul agent', checkConnection(client));
    const logVerbose = (text: string) => (flags.verbose ? io.out(`${text}\n`) : undefined);
    const key = `${prefix.replace(/\/+$/, '')}/.lock`.replace(/^\//, '');
    logVerbose(
      limit === 1
        ? `Setting up lock at path: ${key}`
        : `Setting up semaphore (limit ${limit}) at prefix: ${prefix}`,
    );
    logVerbose('Attempting lock acquisition');
    const kind = limit === 1 ? keyLock(client, key) : semaphore(client, key, limit);
    // Callers who cannot read the key see this name, so it has neither the prefix nor the command.
    const sessionName = flags.name || 'Consul lock';
    const acquired = acquireLock(kind, client, { sessionName, timeoutMs, monitorRetries }, io);
    const held = await withErrorPrefix('Lock acquisition failed', acquired);
    if (held === undefined) throw new Error('Shutdown triggered or timeout during lock acquisition');
    const isChildOk = await runChild(call, words, held.lost, logVerbose);
    await withErrorPrefix('Lock release failed', held.release());
    const isCleanedUp = await withErrorPrefix('Lock cleanup failed', held.cleanUp());
    logVerbose(isCleanedUp ? 'Cleanup succeeded' : 'Cleanup aborted, lock in use');
    return isChildOk || !flags['child-exit-code'] ? 0 : EXIT_CHILD_FAILED;
  },
});

/** A denial proves that the agent responds and knows the token; a lock needs no `agent:read`. */
async function checkConnection(client: ApiClient): Promise<void> {
  try {
    await client.get('/v1/agent/self');
  } catch (error) {
    if (!(error instanceof RequestError && error.reason.startsWith('Permission denied'))) throw error;
  }
}

/** Terminates the child if the lock is lost or the user interrupts. @returns whether the child succeeded */
async function runChild(
  { flags, io }: ClientCall<typeof FLAGS>,
  words: readonly string[],
  lost: AbortSignal,
  logVerbose: (text: string) => void,
): Promise<boolean> {
  logVerbose('Starting handler');
  if (flags['pass-stdin']) logVerbose('Stdin passed to handler process');
  let child: Child;
  try {
    const input = flags['pass-stdin'] ? 'inherited' : 'nothing';
    child = await startChild({ words, isShell: flags.shell, env: { CONSUL_LOCK_HELD: 'true' }, input }, io);
  } catch (error) {
    io.err(`Error starting handler: ${messageOf(error)}\n`);
    return false;
  }
  const failure = child.ended.then((text) => {
    if (text !== undefined) io.err(`Error running handler: ${text}\n`);
    return text;
  });
  const ending = AbortSignal.any([lost, io.interrupted]);
  const aborted = new Promise<boolean>((resolve) => {
    if (ending.aborted) resolve(false);
    else ending.addEventListener('abort', () => resolve(false), { once: true });
  });
  if (await Promise.race([failure.then(() => true), aborted])) {
    logVerbose('Child terminated, releasing lock');
  } else {
    logVerbose(lost.aborted ? 'Lock lost, killing child' : 'Shutdown triggered, killing child');
    await terminateChild(child, io, logVerbose);
  }
  return (await failure) === undefined;
}

async function terminateChild(child: Child, io: CliIo, logVerbose: (text: string) => void): Promise<void> {
  logVerbose(`Terminating child pid ${child.pid}`);
  child.signal('SIGTERM');
  const graceOver = new AbortController();
  const isEnded = await Promise.race([
    child.ended.then(() => true),
    pause(io.clock, KILL_GRACE_MS, graceOver.signal).then(() => false),
  ]);
  graceOver.abort();
  if (isEnded) {
    logVerbose('Child terminated');
    return;
  }
  logVerbose(`Child did not exit after grace period of ${KILL_GRACE_MS / 1000}s`);
  logVerbose(`Killing child pid ${child.pid}`);
  child.signal('SIGKILL');
  await child.ended;
}
