/** Starts children while it opens and closes sockets. Prints the errors, and the number of descriptors it has gained. */

import { createSocket } from 'node:dgram';
import { readdirSync } from 'node:fs';
import { spawnGroup } from '../../../node/agent/process-group.ts';
import { pace } from '../../timing.ts';

const errors = new Set<string | undefined>();
const descriptors = () => readdirSync('/proc/self/fd').length;

function runChild(): Promise<unknown> {
  return new Promise((resolve, reject) => {
    spawnGroup('true', []).once('error', reject).once('close', resolve);
  }).catch((error: NodeJS.ErrnoException) => errors.add(error.code));
}

async function useSocket(ms: number): Promise<void> {
  const socket = createSocket('udp4');
  await pace(ms);
  await new Promise<void>((resolve) => socket.close(resolve));
}

// Node opens some descriptors on first use.
await Promise.all([runChild(), useSocket(1)]);
const before = descriptors();
for (let round = 0; round < 100; round++)
  await Promise.all([runChild(), useSocket(1), runChild(), useSocket(3)]);
const result = JSON.stringify({ errors: [...errors], gained: descriptors() - before });
process.stdout.write(result, () => process.exit());
