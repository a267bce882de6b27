/** Starts and supervises worker threads. */

import { basename } from 'node:path';
import { getAsset, isSea } from 'node:sea';
import { parentPort, Worker } from 'node:worker_threads';
import type { Clock, Timer } from '../shared/env.ts';
import { describeRejection } from '../shared/node/unhandled-rejections.ts';

/** Workers share a port through `reusePort`, which Node supports only on these systems. */
export const canSharePorts: boolean = ['linux', 'freebsd', 'sunos', 'aix'].includes(process.platform);

/**
 * @param source the worker's entry file, relative to the calling module. In a build the two are siblings, and
 * the single executable embeds the worker as an asset.
 * @param from `import.meta.url` of the calling module
 */
export function startThread(source: string, from: string, workerData: unknown): Worker {
  const built = `${basename(source, '.ts')}.js`;
  if (isSea()) return new Worker(getAsset(built, 'utf8'), { eval: true, workerData });
  return new Worker(new URL(from.endsWith('.ts') ? source : built, from), { workerData });
}

/** Minimum time between the start of a worker and the start of its replacement. */
const RESTART_MS = 1000;
const TERMINATE_AFTER_MS = 2000;

/** The lifecycle messages that every supervised worker sends. */
export type WorkerLifecycleMessage =
  | { readonly kind: 'listening' }
  | { readonly kind: 'closed' }
  | { readonly kind: 'rejection'; readonly text: string };

/**
 * Called by a supervised worker when it has started. Until then an unhandled rejection fails its start. Afterwards it
 * becomes one of the main thread, and the worker keeps its connections.
 */
export function announceListening(): void {
  const post = (message: WorkerLifecycleMessage): void => parentPort?.postMessage(message);
  process.on('unhandledRejection', (reason) => post({ kind: 'rejection', text: describeRejection(reason) }));
  post({ kind: 'listening' });
}

export interface SupervisorOptions<From> {
  readonly count: number;
  readonly clock: Clock;
  readonly start: () => Worker;
  /** Receives all other messages from the workers. */
  readonly onMessage: (message: Exclude<From, WorkerLifecycleMessage>, worker: Worker) => void;
  readonly failed: (error: unknown) => void;
}

export interface WorkerPool<To> {
  broadcast(message: To): void;
  /**
   * Resolves when all workers have exited. @param graceMs shutdown time; hung workers are terminated shortly
   * after
   */
  close(message: To, graceMs: number): Promise<void>;
}

/**
 * Runs workers until the pool is closed, and replaces any that exit earlier.
 *
 * @throws the error of an initial worker that fails before it listens
 */
export async function superviseWorkers<To, From extends { readonly kind: string }>({
  clock,
  count,
  failed,
  onMessage,
  start,
}: SupervisorOptions<From>): Promise<WorkerPool<To>> {
  let isClosing = false;
  const running = new Map<Worker, Promise<void>>();
  const restarts = new Set<Timer>();
  const stopRestarting = () => {
    isClosing = true;
    for (const restart of restarts) restart.cancel();
  };
  const restartAfter = (waitMs: number): void => {
    const restart = clock.setTimer(waitMs, () => {
      restarts.delete(restart);
      try {
        void begin();
      } catch (error) {
        // The system could not create a thread.
        failed(error);
        restartAfter(RESTART_MS);
      }
    });
    restarts.add(restart);
  };
  const begin = (): Promise<void> => {
    const worker = start();
    const startedMs = clock.monotonicMs();
    const listening = Promise.withResolvers<void>();
    const ended = Promise.withResolvers<void>();
    running.set(worker, ended.promise);
    worker.on('message', (message: From | WorkerLifecycleMessage) => {
      if (message.kind === 'listening') listening.resolve();
      else if (message.kind === 'closed') void worker.terminate();
      else if (message.kind === 'rejection' && 'text' in message) void Promise.reject(message.text);
      else onMessage(message as Exclude<From, WorkerLifecycleMessage>, worker);
    });
    worker.on('error', (error) => {
      failed(error);
      listening.reject(error);
    });
    worker.on('exit', () => {
      running.delete(worker);
      ended.resolve();
      if (!isClosing) restartAfter(Math.max(0, startedMs + RESTART_MS - clock.monotonicMs()));
    });
    // The promise of a replacement worker is never awaited.
    listening.promise.catch(() => undefined);
    return listening.promise;
  };
  try {
    await Promise.all(Array.from({ length: count }, begin));
  } catch (error) {
    stopRestarting();
    await Promise.all([...running.keys()].map((worker) => worker.terminate()));
    throw error;
  }
  const broadcast = (message: To) => {
    for (const worker of running.keys()) worker.postMessage(message);
  };
  return {
    broadcast,
    async close(message, graceMs) {
      stopRestarting();
      broadcast(message);
      const limit = clock.setTimer(graceMs + TERMINATE_AFTER_MS, () => {
        for (const worker of running.keys()) void worker.terminate();
      });
      await Promise.all(running.values());
      limit.cancel();
    },
  };
}
