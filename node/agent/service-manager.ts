/**
 * Implements sd_notify(3) for systemd units with `Type=notify`.
 *
 * systemd accepts notifications only from the service's main process, which rules out a helper program.
 */

import { type Clock, repeat } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { openDatagrams } from './unix-datagrams.ts';

type State = 'ready' | 'reloading' | 'stopping';

export interface ServiceManager {
  /** Never blocks. If the socket is full, the message is dropped and an error is logged. */
  notify(state: State): void;
}

/** Removes the manager's variables from `env`. A child that inherits them, such as `systemctl`, would notify it too. */
export function takeManagerVariables(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { NOTIFY_SOCKET, WATCHDOG_USEC, WATCHDOG_PID } = env;
  const taken = { NOTIFY_SOCKET, WATCHDOG_USEC, WATCHDOG_PID };
  for (const name of Object.keys(taken)) delete env[name];
  return taken;
}

/** @returns undefined if `NOTIFY_SOCKET` is unset, or if opening the socket fails, which is logged */
export async function connectServiceManager(
  { NOTIFY_SOCKET: address = '', WATCHDOG_USEC, WATCHDOG_PID }: NodeJS.ProcessEnv,
  clock: Clock,
  log: Logger,
): Promise<ServiceManager | undefined> {
  if (address === '') return undefined;
  const logFailure = (error: unknown) =>
    log.error('Failed to notify the service manager', { address, error: messageOf(error) });
  const send = await openDatagrams(address).catch(logFailure);
  if (send === undefined) return undefined;
  const trySend = (text: string) => {
    try {
      send(text);
    } catch (error) {
      logFailure(error);
    }
  };
  const isWatched = WATCHDOG_PID === undefined || Number(WATCHDOG_PID) === process.pid;
  const watchdogMs = isWatched ? Number(WATCHDOG_USEC ?? 0) / 1000 : 0;
  // Ping at half the watchdog interval, as sd_watchdog_enabled(3) advises.
  if (watchdogMs > 0) repeat(clock, watchdogMs / 2, () => trySend('WATCHDOG=1'));
  let isStopping = false;
  return {
    notify(state) {
      if (isStopping) return;
      isStopping = state === 'stopping';
      trySend(MESSAGES[state]());
    },
  };
}

const MESSAGES: Readonly<Record<State, () => string>> = {
  ready: () => 'READY=1',
  reloading: () => `RELOADING=1\nMONOTONIC_USEC=${process.hrtime.bigint() / 1000n}`,
  stopping: () => 'STOPPING=1',
};
