/** `apply -every`: repeats the plan and its writes until the process is stopped. */

import { once } from 'node:events';
import { resultWithin } from '../../../../shared/async/result-within.ts';
import { createBackoff } from '../../../../shared/client/pacing.ts';
import { withTimeout } from '../../../../shared/client/resource.ts';
import type { RequestInput } from '../../../../shared/client/transport.ts';
import { pause } from '../../../../shared/env.ts';
import { hidePasswords } from '../../../../shared/instances/passwords.ts';
import type { Logger } from '../../../../shared/log.ts';
import { failureLog } from '../../../agent/sources/reconciler.ts';
import { type ApiClient, methodsOver } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { serveStatus, statusMetrics } from '../../../cli-runtime/status.ts';
import { stderrLog } from '../../../cli-runtime/stderr-log.ts';
import { printable } from '../../../cli-runtime/table.ts';
import { execute, stepText } from './execute.ts';
import type { ApplyFlags } from './flags.ts';
import { InputError, prepare } from './prepare.ts';

const FIRST_RETRY_MS = 1000;
const MAX_RETRY_MS = 300_000;
const REGISTRY_TIMEOUT_MS = 60_000;
/** How long a signal waits for the requests that are under way. */
const STOP_GRACE_MS = 5000;

export async function follow(flags: ApplyFlags, client: ApiClient, io: CliIo): Promise<number> {
  const stopped = once(io.interrupted, 'abort');
  const log = stderrLog('apply', io);
  const status = createStatus();
  const server = flags.listen === '' ? undefined : await serveStatus(flags.listen, status);
  log.info('started', { owner: flags.owner });
  const passes = repeatPasses(flags, client, io, log, status);
  await Promise.race([passes, stopped]);
  await resultWithin(io.clock, passes, STOP_GRACE_MS, undefined);
  server?.close();
  return 0;
}

function createStatus() {
  const { status, gauge, counter } = statusMetrics('proconsul_apply');
  return Object.assign(status, {
    lastSuccess: gauge('last_success_timestamp_seconds', 'When the registry last matched the input.'),
    entries: gauge('entries', 'Instances and keys that the input had then.'),
    skippedRows: gauge(
      'skipped_rows',
      'Rows that the last pass could not read, or found registered under another ID.',
    ),
    changes: counter('changes_total', 'Entries added, changed, adopted or removed.'),
    failures: counter('failures_total', 'Passes that failed.'),
  });
}

/** Nothing is kept between passes but what has been logged. Never rejects. */
async function repeatPasses(
  flags: ApplyFlags,
  given: ApiClient,
  io: CliIo,
  log: Logger,
  status: ReturnType<typeof createStatus>,
): Promise<void> {
  const { clock, interrupted } = io;
  const { every: everyMs, owner } = flags;
  const backoff = createBackoff(given.env, {
    initialMs: FIRST_RETRY_MS,
    maxMs: Math.min(everyMs, MAX_RETRY_MS),
  });
  const failures = failureLog(log, 'applying the input');
  const [warn, logSkipped] = [
    changeLog((text) => log.warn(text)),
    changeLog((text) => log.info(`skipped ${text}`)),
  ];
  let hasPassed = false;

  async function pass(client: ApiClient): Promise<void> {
    const prepared = await prepare(flags, client, io);
    const { steps, unchanged } = prepared.plan;
    warn([...prepared.unreadable.map((problem) => `not applied: ${problem}`), ...prepared.warnings]);
    const skippedRows = prepared.services.unreadableRows + prepared.services.skipped.length;
    status.skippedRows.set(skippedRows);
    logSkipped(prepared.skipped);
    if (prepared.excess) throw new Error(prepared.excess);
    await execute(prepared, owner, client, io, (step) => {
      log.info(printable(stepText(step)));
      status.changes.add();
    });
    const entries = unchanged + steps.filter(({ action }) => action !== 'remove').length;
    if (!hasPassed || steps.length > 0)
      log.info('the entries that the token can read match the input', {
        entries,
        changes: steps.length,
        ...(skippedRows > 0 && { skipped: skippedRows }),
      });
    hasPassed = true;
    status.entries.set(entries);
  }

  while (!interrupted.aborted) {
    try {
      // A new client reads the token file and the certificates again.
      await withResponseTimeout(await given.with({}), io, pass);
      status.lastSuccess.set(clock.nowMs() / 1000);
      status.obstacle = () => undefined;
      failures.succeeded();
      backoff.reset();
      await pause(clock, everyMs, interrupted);
    } catch (error) {
      if (interrupted.aborted) return;
      if (error instanceof InputError) warn(error.warnings);
      // The listener has no authentication, and the reason may quote the input.
      status.obstacle = () => 'the last pass failed; see the log';
      status.failures.add();
      failures.failed(error);
      await pause(clock, backoff.nextDelayMs(), interrupted);
    }
  }
}

/** @returns a function that logs the lines that its previous call did not have */
function changeLog(write: (line: string) => void): (lines: readonly string[]) => void {
  let logged = new Set<string>();
  return (lines) => {
    const current = new Set(lines);
    for (const line of current.difference(logged)) write(printable(hidePasswords(line)));
    logged = current;
  };
}

/** Aborts the requests of `work` once it has started none for a minute. A link that drops packets would stall it forever. */
function withResponseTimeout(
  client: ApiClient,
  io: CliIo,
  work: (client: ApiClient) => Promise<void>,
): Promise<void> {
  return withTimeout(io.clock, REGISTRY_TIMEOUT_MS, undefined, (signal, timeout) => {
    // The input comes first, and has its own timeout.
    timeout.suspend();
    const timed = <T extends Pick<RequestInput, 'options'>>(input: T): T => {
      timeout.restart();
      return { ...input, options: { ...input.options, signal } };
    };
    const methods = methodsOver({ send: (input) => client.send(timed(input)), stream: client.stream }, io);
    return work({ ...client, ...methods, open: (input) => client.open(timed(input)) }).catch(
      (error: unknown) => {
        throw signal.aborted
          ? new Error(`the registry did not respond within ${REGISTRY_TIMEOUT_MS / 1000} s`)
          : error;
      },
    );
  });
}
