/**
 * Tells the service manager how the agent is doing: systemd's protocol for `Type=notify`, sd_notify(3).
 *
 * Node has no datagram sockets for local addresses, and systemd believes only the main process of a service, so that no
 * other program can speak for it. The system's own calls do.
 */

import { getSystemErrorName } from 'node:util';
import { type Clock, repeat } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';

type State = 'ready' | 'reloading' | 'stopping';

export interface ServiceManager {
  /** Never waits: what the manager has no room for is lost, and the log says so. */
  tell(state: State): void;
}

/** @returns undefined when nobody wants to know, or nobody can be told, which the log then says */
export async function meetServiceManager(
  { NOTIFY_SOCKET: address = '', WATCHDOG_USEC, WATCHDOG_PID }: NodeJS.ProcessEnv,
  clock: Clock,
  log: Logger,
): Promise<ServiceManager | undefined> {
  if (address === '') return undefined;
  const unheard = (error: unknown) =>
    log.error('Failed to notify the service manager', { address, error: messageOf(error) });
  const send = await openDatagrams(address).catch(unheard);
  if (send === undefined) return undefined;
  const say = (text: string) => {
    try {
      send(text);
    } catch (error) {
      unheard(error);
    }
  };
  const isWatched = WATCHDOG_PID === undefined || Number(WATCHDOG_PID) === process.pid;
  const watchdogMs = isWatched ? Number(WATCHDOG_USEC ?? 0) / 1000 : 0;
  // Half of the time that it grants, as sd_watchdog_enabled(3) advises.
  if (watchdogMs > 0) repeat(clock, watchdogMs / 2, () => say('WATCHDOG=1'));
  let isStopping = false;
  return {
    tell(state) {
      if (isStopping) return;
      isStopping = state === 'stopping';
      say(MESSAGES[state]());
    },
  };
}

const MESSAGES: Readonly<Record<State, () => string>> = {
  ready: () => 'READY=1',
  reloading: () => `RELOADING=1\nMONOTONIC_USEC=${process.hrtime.bigint() / 1000n}`,
  stopping: () => 'STOPPING=1',
};

// Linux, where systemd is.
const AF_UNIX = 1;
const SOCK_DGRAM_CLOEXEC = 0o2000002;
const MSG_DONTWAIT_NOSIGNAL = 0x4040;

/** @param address a path, or `@name` for one in the abstract name space */
async function openDatagrams(address: string): Promise<(text: string) => void> {
  const { socket, sendto, reason } = await systemCalls();
  const orFail = (result: number) => {
    if (result < 0) throw new Error(reason());
    return result;
  };
  const to = Buffer.concat([
    new Uint8Array(Uint16Array.of(AF_UNIX).buffer),
    Buffer.from(address.replace(/^@/, '\0')),
  ]);
  const fd = orFail(socket(AF_UNIX, SOCK_DGRAM_CLOEXEC, 0));
  return (text) => {
    const data = Buffer.from(text);
    orFail(sendto(fd, data, data.length, MSG_DONTWAIT_NOSIGNAL, to, to.length));
  };
}

interface SystemCalls {
  socket(domain: number, type: number, protocol: number): number;
  sendto(socket: number, data: Buffer, length: number, flags: number, to: Buffer, size: number): number;
  /** Why the last call failed. */
  reason(): string;
}

async function systemCalls(): Promise<SystemCalls> {
  // Where it is switched on, as in the single executable, which can't load the other.
  const ffi = process.getBuiltinModule('node:ffi');
  if (ffi !== undefined) {
    const { functions } = ffi.dlopen(null, {
      socket: { return: 'int32', arguments: ['int32', 'int32', 'int32'] },
      sendto: { return: 'int64', arguments: ['int32', 'buffer', 'uint64', 'int32', 'buffer', 'uint32'] },
    });
    return {
      socket: functions.socket,
      sendto: (socket, data, length, ...rest) =>
        Number(functions.sendto(socket, data, BigInt(length), ...rest)),
      reason: () => 'refused by the system',
    };
  }
  // Loaded only where it is needed: it takes longer than much of the start.
  const { default: koffi } = await import('koffi');
  const system = koffi.load(null);
  return {
    socket: system.func('int socket(int domain, int type, int protocol)'),
    sendto: system.func(
      'int64_t sendto(int socket, const void *data, size_t length, int flags, const void *address, uint32_t size)',
    ),
    reason: () => getSystemErrorName(-koffi.errno()),
  };
}
