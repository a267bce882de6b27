/**
 * The agent side of `exec`: runs the job referenced by a `_rexec` event and reports under the job's session.
 *
 * Reports are the keys `<prefix>/<session>/<node>/ack`, `…/out/<sequence>` (empty for a keepalive) and
 * `…/exit`. The session locks them, so they are deleted with it. If a report cannot be written, the requester
 * is gone and the job is aborted.
 */

import type { Env } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import type { UserEvent } from '../../../shared/model/user-event.ts';
import type { Backend } from '../../rpc/backend.ts';
import { kvApply, kvGet } from '../../rpc/endpoints.ts';
import { type Job, type JobLocation, readJob, readJobLocation } from './job.ts';
import { type RunningJob, startJob } from './running-job.ts';

export interface RemoteExecOptions {
  readonly nodeName: string;
  readonly backend: Backend;
  /** The ACL token for reading jobs and writing reports. Defaults to none. */
  readonly token?: () => string;
  readonly env: Env;
  readonly log: Logger;
  /** Starts the command; replaced in tests. */
  readonly start?: (job: Job) => Promise<RunningJob>;
}

export interface RemoteExec {
  /** Starts a job in the background. Never throws. */
  run(event: UserEvent): void;
  /** Kills all running jobs. */
  stop(): void;
}

/** Consul has no limit, but more concurrent jobs than this indicate a mistake or an attack. */
const MAX_JOBS = 16;
/** Reported when the command could not be started or was abandoned, as Consul does. */
const EXIT_NOT_RUN = 255;

export function createRemoteExec(options: RemoteExecOptions): RemoteExec {
  const { nodeName, backend, env, log } = options;
  const call = () => ({ datacenter: '', token: options.token?.() ?? '' });
  const start = options.start ?? ((job: Job) => startJob(job));
  const running = new Set<RunningJob>();
  let jobs = 0;
  let isStopped = false;

  async function report(location: JobLocation, suffix: string, value: Uint8Array): Promise<boolean> {
    const key = `${folderOf(location)}/${nodeName}/${suffix}`;
    const lock = { verb: 'lock', flags: 0, index: 0, session: location.session } as const;
    try {
      if (await backend.write(kvApply, { ...lock, key, value }, call())) return true;
      log.error('failed to write key: lock was not acquired', { key });
    } catch (error) {
      log.error('failed to write key', { key, error: messageOf(error) });
    }
    return false;
  }

  async function readJobAt(location: JobLocation): Promise<Job | undefined> {
    const read = { ...call(), consistency: 'default' } as const;
    const { value } = await backend.read(kvGet, { key: `${folderOf(location)}/job` }, read);
    return readJob(Buffer.from(value[0]?.Value ?? '', 'base64'));
  }

  async function handleEvent(event: UserEvent): Promise<void> {
    const location = readJobLocation(event.payload);
    if (location === undefined) {
      log.error('failed to decode remote exec event', { event_id: event.id });
      return;
    }
    const job = await readJobAt(location);
    if (job === undefined) {
      log.error('remote exec spec not found or not valid', { event_id: event.id });
      return;
    }
    if (!(await report(location, 'ack', EMPTY_VALUE))) return;
    log.info('remote exec script', { event_id: event.id, kind: job.kind });
    await report(location, 'exit', Buffer.from(String(await execute(location, job))));
  }

  /** @returns the exit code to report */
  async function execute(location: JobLocation, job: Job): Promise<number> {
    let child: RunningJob;
    try {
      child = await start(job);
    } catch (error) {
      log.error('failed to start remote exec', { error: messageOf(error) });
      return EXIT_NOT_RUN;
    }
    running.add(child);
    if (isStopped) child.kill();
    try {
      for (let part = 0; ; part++) {
        const output = await child.next(env.clock, job.waitMs);
        if (output === 'ended') return await child.exitCode;
        if (await report(location, `out/${String(part).padStart(5, '0')}`, output)) continue;
        child.kill();
        return EXIT_NOT_RUN;
      }
    } finally {
      running.delete(child);
    }
  }

  return {
    run(event) {
      if (isStopped) return;
      if (jobs >= MAX_JOBS) {
        log.warn('too many remote executions at once, ignoring one', { event_id: event.id });
        return;
      }
      jobs++;
      handleEvent(event)
        .catch((error: unknown) => log.error('remote exec failed', { error: messageOf(error) }))
        .finally(() => jobs--);
    },
    stop() {
      isStopped = true;
      for (const child of running) child.kill();
    },
  };
}

const EMPTY_VALUE = new Uint8Array(0);

function folderOf({ prefix, session }: JobLocation): string {
  return `${prefix}/${session}`;
}
