/**
 * Implements sd_notify(3) for systemd units with `Type=notify`.
 *
 * Node has no Unix datagram sockets, and systemd accepts notifications only from the service's main process,
 * which rules out a helper program. The system calls are therefore made through FFI.
 */

import { getSystemErrorName } from 'node:util';
import { type Clock, repeat } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';

type State = 'ready' | 'reloading' | 'stopping';

export interface ServiceManager {
  /** Never blocks. If the socket is full, the message is dropped and an error is logged. */
  tell(state: State): void;
}

/** @returns undefined if `NOTIFY_SOCKET` is unset, or if opening the socket fails, which is logged */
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
  // Ping at half the watchdog interval, as sd_watchdog_enabled(3) advises.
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

// Linux values, since systemd runs only on Linux.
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
  // Prefer the built-in FFI where it is enabled: the single executable cannot load koffi.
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
  // Imported lazily because it would add noticeably to startup time.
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
