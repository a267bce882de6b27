/** Allocates ports for tests without collisions between concurrent test processes. */

import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';

/**
 * The range lies above common service ports and below Linux's ephemeral ports (32768). Blocks start away from the round
 * numbers that applications choose.
 */
const FIRST_PORT = 10_561;
const BLOCK_SIZE = 100;
const BLOCKS = 220;

export interface PortReservation {
  readonly ports: readonly number[];
  release(): void;
}

/** The unallocated ports of this process's blocks. */
const own: number[] = [];

/** @returns `count` non-ephemeral ports that are currently free for TCP and UDP, reserved until this process ends */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = own.shift();
    if (port === undefined) own.push(...(await takeBlock()).ports);
    else if (await isFree(port)) ports.push(port);
  }
  return ports;
}

/** Like `freePorts`, for a few ports that the caller releases. */
export async function reservePorts(count: number): Promise<PortReservation> {
  for (let attempt = 0; attempt < BLOCKS; attempt++) {
    const block = await takeBlock();
    const ports: number[] = [];
    for (const port of block.ports) {
      if (await isFree(port)) ports.push(port);
      if (ports.length === count) return { ...block, ports };
    }
    block.release();
  }
  throw new Error(`no block of ports has ${count} free ones`);
}

/** Reserves a block by listening on its first port. A restarted program therefore finds its ports free. */
async function takeBlock(): Promise<PortReservation> {
  // The clients of a closed server should not reach the next one.
  const start = randomInt(BLOCKS);
  for (let i = 0; i < BLOCKS; i++) {
    const first = FIRST_PORT + ((start + i) % BLOCKS) * BLOCK_SIZE;
    const guard = createServer((socket) => socket.destroy()).unref();
    if (!(await listens(guard, first))) continue;
    const ports = Array.from({ length: BLOCK_SIZE - 1 }, (_, n) => first + 1 + n);
    return { ports, release: () => void guard.close() };
  }
  throw new Error(`no ports are left for tests: cannot listen on 127.0.0.1 in any of ${BLOCKS} blocks`);
}

async function isFree(port: number): Promise<boolean> {
  const stream = createServer();
  const isStreamFree = await listens(stream, port);
  stream.close();
  const packets = createSocket('udp4');
  const isPacketFree = await new Promise<boolean>((resolve) => {
    packets.once('error', () => resolve(false));
    packets.bind({ port, address: '127.0.0.1', exclusive: true }, () => resolve(true));
  });
  packets.close();
  return isStreamFree && isPacketFree;
}

function listens(server: ReturnType<typeof createServer>, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    server.once('error', () => resolve(false));
    server.listen({ port, host: '127.0.0.1', exclusive: true }, () => resolve(true));
  });
}
