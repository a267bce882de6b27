/** Allocates ports for tests without collisions between concurrent test processes. */

import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';

/** The range lies above common service ports and below Linux's ephemeral ports (32768). */
const FIRST_PORT = 10_500;
const BLOCK_SIZE = 100;
const BLOCKS = 220;

/** The unallocated ports of this process's blocks. */
const own: number[] = [];

/** @returns `count` non-ephemeral ports that are currently free for TCP and UDP */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = own.shift();
    if (port === undefined) await takeBlock();
    else if (await isFree(port)) ports.push(port);
  }
  return ports;
}

/**
 * Reserves a block for this process's lifetime by listening on its first port. A restarted program therefore
 * finds its ports free.
 */
async function takeBlock(): Promise<void> {
  for (let i = 0; i < BLOCKS; i++) {
    const first = FIRST_PORT + ((process.pid + i) % BLOCKS) * BLOCK_SIZE;
    const guard = createServer().unref();
    if (!(await listens(guard, first))) continue;
    for (let port = first + 1; port < first + BLOCK_SIZE; port++) own.push(port);
    return;
  }
  throw new Error('no ports are left for tests');
}

async function isFree(port: number): Promise<boolean> {
  const stream = createServer();
  const isStreamFree = await listens(stream, port);
  stream.close();
  const packets = createSocket('udp4');
  const isPacketFree = await new Promise<boolean>((resolve) => {
    packets.once('error', () => resolve(false));
    packets.bind(port, '127.0.0.1', () => resolve(true));
  });
  packets.close();
  return isStreamFree && isPacketFree;
}

function listens(server: ReturnType<typeof createServer>, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => resolve(true));
  });
}
