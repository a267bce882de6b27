/** Sends to Unix datagram sockets on Linux. Node has none, so the system calls are made through FFI. */

import { getSystemErrorName } from 'node:util';

const AF_UNIX = 1;
const SOCK_DGRAM_CLOEXEC = 0o2000002;
const MSG_DONTWAIT_NOSIGNAL = 0x4040;

/** @param address a path, or `@name` for one in the abstract name space */
export async function openDatagrams(address: string): Promise<(text: string) => void> {
  if (process.platform !== 'linux') throw new Error('Unix datagram sockets are supported only on Linux');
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
  // An optional peer dependency, for the Node.js versions without FFI.
  const { default: koffi } = await import('koffi').catch((cause: unknown) => {
    throw new Error(
      `Node.js ${process.versions.node} cannot send Unix datagrams: use the current Node.js 26, or install the npm package koffi beside proconsul`,
      { cause },
    );
  });
  const system = koffi.load(null);
  return {
    socket: system.func('int socket(int domain, int type, int protocol)'),
    sendto: system.func(
      'int64_t sendto(int socket, const void *data, size_t length, int flags, const void *address, uint32_t size)',
    ),
    reason: () => getSystemErrorName(-koffi.errno()),
  };
}
