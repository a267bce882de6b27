/**
 * Measures the time until `startServer` has accepted a write. `--consul` alternates with `consul agent -dev`.
 *
 * npm run bench:startup -- [--rounds 9] [--consul PROGRAM]
 */

import { parseArgs } from 'node:util';
import { startDevAgent } from '../launch/dev-agent.ts';
import { startServer } from '../launch/start-server.ts';
import { createClient } from '../shared/client/client.ts';

const { values: flags } = parseArgs({
  options: { rounds: { type: 'string', default: '9' }, consul: { type: 'string' } },
});

const own: number[] = [];
const peer: number[] = [];
for (let round = 0; round < Number(flags.rounds); round++) {
  own.push(await measure(startServer));
  if (flags.consul !== undefined) peer.push(await measure(startConsul));
}
console.log(`startServer: median ${median(own)} ms (${own.join(', ')})`);
if (peer.length > 0) {
  console.log(`consul agent -dev: median ${median(peer)} ms (${peer.join(', ')})`);
  console.log(`ratio: ${(median(own) / median(peer)).toFixed(2)}`);
}

interface Server {
  readonly address: string;
  close(): Promise<void>;
}

async function measure(start: () => Promise<Server>): Promise<number> {
  const startMs = performance.now();
  const { address, close } = await start();
  try {
    await createClient({ address }).kv.put('ready', '');
    return Math.round(performance.now() - startMs);
  } finally {
    await close();
  }
}

async function startConsul(): Promise<Server> {
  const { url, process } = await startDevAgent(
    {},
    ['-log-level=info', '-hcl=disable_update_check = true'],
    flags.consul,
  );
  return { address: url, close: () => process.stop('SIGKILL') };
}

function median(samples: readonly number[]): number {
  return samples.toSorted((a, b) => a - b)[samples.length >> 1] ?? Number.NaN;
}
