/**
 * Measures the time until `startServer` has accepted a write. `--consul` alternates with `consul agent -dev`.
 *
 * npm run bench:startup -- [--rounds 25] [--consul PROGRAM]
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { startProcess } from '../../launch/process.ts';
import { freePorts, portFlags } from '../../launch/programs.ts';
import { startServer } from '../../launch/start-server.ts';
import { POLL_MS } from '../../launch/tethered-process.ts';
import { createClient } from '../../shared/client/client.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { median } from '../harness/workloads.ts';

const flags = parseFlags({ rounds: { type: 'string', default: '25' }, consul: { type: 'string' } });
if (!/^[1-9]\d*$/.test(flags.rounds)) exitWithUsageError('--rounds must be a positive integer');

const own: number[] = [];
const peer: number[] = [];
for (let round = 0; round < Number(flags.rounds); round++) {
  own.push(await measure(startServer));
  const { consul } = flags;
  if (consul !== undefined) peer.push(await measure(() => startConsul(consul)));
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

/** Waits for the same condition as `startServer`, and polls as often. */
async function startConsul(program: string): Promise<Server> {
  const ports = (await freePorts(1))(0);
  const settings = ['-grpc-port=-1', '-log-level=info', '-hcl=disable_update_check = true'];
  const agent = startProcess({
    name: 'consul',
    program,
    args: ['agent', '-dev', ...portFlags(ports), ...settings],
  });
  const address = `http://127.0.0.1:${ports.http}`;
  const close = () => agent.stop('SIGKILL');
  const { catalog } = createClient({ address });
  const signal = AbortSignal.timeout(60_000);
  while (agent.isRunning() && !signal.aborted) {
    // A request before the election would be held and retried after a random delay.
    const isLeader = agent.output().includes('cluster leadership acquired');
    if (isLeader && (await catalog.service('consul', { signal }).catch(() => [])).length > 0)
      return { address, close };
    await sleep(POLL_MS);
  }
  await close();
  throw new Error(`${program} did not start:\n${agent.output()}`);
}
