/** Runs several gateway worker processes on one port. The primary serves no requests; it holds their shared state. */

import cluster, { type Worker } from 'node:cluster';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { guardFailedSpawns } from '../../../shared/node/failed-spawns.ts';
import { onUnhandledRejections } from '../../../shared/node/unhandled-rejections.ts';
import type { GatewaySettings } from '../../settings.ts';
import { IpcChannel, STARTED } from './ipc-channel.ts';
import { closeLostHandovers } from './lost-handovers.ts';
import { PrimaryState } from './primary-state.ts';

/** The environment variable with a worker's number, such as `2/4`, which its replacement inherits. */
export const PROCESS_SLOT = 'PROCONSUL_PROCESS_SLOT';

const RESTART_MS = 1000;
/** Without multiplexing, more would exceed an agent's default limit of connections per address. */
const MAX_AUTO_PROCESSES = 8;

export function processCount({ dnsListen, processes }: GatewaySettings, cores: number): number {
  if (processes !== 'auto' && processes > 0) return processes;
  // Windows cannot share a UDP socket between processes.
  if (process.platform === 'win32' && dnsListen !== 'none') return 1;
  return processes === 'auto' ? Math.min(cores, MAX_AUTO_PROCESSES) : cores;
}

/** Divides the limits that apply to the whole gateway among its processes. Agents limit connections per address. */
export function settingsPerProcess(settings: GatewaySettings, processes: number): GatewaySettings {
  const share = (total: number) => Math.max(1, Math.floor(total / processes));
  return {
    ...settings,
    dividedAmong: processes,
    maxConnections: share(settings.maxConnections),
    maxBlockingQueries: share(settings.maxBlockingQueries),
    uploadBudgetBytes: settings.uploadBudgetBytes && share(settings.uploadBudgetBytes),
  };
}

/**
 * Supervises the workers. Resolves to 0 after a requested shutdown, or to the exit status of a worker that
 * failed to start.
 */
export async function runProcesses(count: number, clock: Clock, logger: Logger): Promise<number> {
  guardFailedSpawns();
  const workers = new Set<Worker>();
  const state = new PrimaryState(clock);
  const ended = Promise.withResolvers<number>();
  onUnhandledRejections((rejections) => state.counters.rejections.add('logged', rejections));
  let isStopping = false;
  let hasStarted = false;
  /** Exit status of the first worker that failed to start. */
  let failure = 0;
  const onExit = (slot: number, status: number) => {
    if (!isStopping && hasStarted) {
      logger.error('worker process exited; restarting it', { status });
      clock.setTimer(RESTART_MS, () => isStopping || start(slot), true);
    } else if (!isStopping) {
      failure = status || 1;
      stop();
    } else if (workers.size === 0) ended.resolve(failure);
  };
  const supervise = (worker: Worker, slot: number) => {
    let isServing = false;
    let isReplaced = false;
    // Not the `listening` event: the DNS port may be bound and the HTTP port then turn out to be taken.
    worker.on('message', (message: unknown) => {
      isServing ||= message === STARTED;
      hasStarted ||= isServing;
    });
    const replaceIfBroken = async (): Promise<void> => {
      if (!(await channel.isBroken()) || isStopping || isReplaced || worker.isDead()) return;
      logger.error('a message to or from a worker process was lost; stopping it');
      isReplaced = worker.process.kill(isServing ? 'SIGTERM' : 'SIGKILL');
    };
    const channel: IpcChannel = new IpcChannel(worker, clock, (request) =>
      request.type === 'ping' ? replaceIfBroken() : state.reply(request, channel),
    );
    closeLostHandovers(worker);
    workers.add(worker);
    state.add(channel);
    worker.on('exit', (status) => {
      workers.delete(worker);
      state.remove(channel);
      onExit(slot, status);
    });
  };
  const start = (slot: number) => {
    const failed = (error: unknown) => {
      logger.error('failed to start a worker process', { error: messageOf(error) });
      onExit(slot, 1);
    };
    // Node throws some errors, and emits others without an `exit` event.
    try {
      const worker = cluster.fork({ [PROCESS_SLOT]: `${slot}/${count}` });
      if (worker.process.pid === undefined) worker.once('error', failed);
      else supervise(worker, slot);
    } catch (error) {
      failed(error);
    }
  };
  const stop = () => {
    isStopping = true;
    // Ctrl-C already sent SIGINT to every worker, and a second SIGINT would skip draining.
    for (const worker of workers) worker.process.kill('SIGTERM');
    if (workers.size === 0) ended.resolve(failure);
  };
  process.on('SIGHUP', () => {
    for (const worker of workers) worker.process.kill('SIGHUP');
  });
  process.on('SIGINT', stop);
  process.on('SIGTERM', stop);
  for (let slot = 1; slot <= count && !isStopping; slot++) start(slot);
  return ended.promise;
}
