/** Background load that repeatedly reads the largest listings. */

import { operatorHeaders } from '../../launch/programs.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { pace } from '../timing.ts';
import type { Cluster } from './cluster.ts';

const KEYS = 50_000;
const OPERATIONS = 64;
const READERS = 2;
const READS = [
  '/v1/kv/heavy/?recurse',
  '/v1/kv/?keys',
  '/v1/internal/ui/nodes',
  '/v1/health/state/any?filter=Output+matches+".*x.*"',
];
/** The reads before the first fault. An election during them means that one stalled a server. */
const FAULT_FREE_READS = 10 * READS.length;

/** @returns a description of the election that the reads caused, if any */
export async function readHeavily(cluster: Cluster, stop: AbortSignal): Promise<string | undefined> {
  const [url = ''] = cluster.urls();
  for (let i = 0; i < KEYS; i += OPERATIONS) await fill(url, i);
  const before = await cluster.term();
  let completed = 0;
  for (let reader = 0; reader < READERS; reader++) void read(cluster, reader, stop, () => completed++);
  await eventually(() => completed >= FAULT_FREE_READS, 'the large listings to be read');
  const after = await cluster.term();
  return before === after ? undefined : `election without an injected fault: term ${before} became ${after}`;
}

async function fill(url: string, first: number): Promise<void> {
  const body = Array.from({ length: OPERATIONS }, (_, i) => ({
    KV: { Verb: 'set', Key: `heavy/${first + i}`, Value: 'eHh4eHh4eHh4eHh4eHh4eA==' },
  }));
  const response = await fetch(`${url}/v1/txn`, {
    method: 'PUT',
    headers: operatorHeaders(),
    body: JSON.stringify(body),
  });
  if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
  await response.arrayBuffer();
}

async function read(cluster: Cluster, reader: number, stop: AbortSignal, onRead: () => void): Promise<void> {
  for (let turn = reader; !stop.aborted; turn++) {
    const urls = cluster.urls();
    try {
      const response = await fetch(`${urls[turn % urls.length]}${READS[turn % READS.length]}`, {
        headers: operatorHeaders(),
        signal: stop,
      });
      for await (const _ of response.body ?? []) if (stop.aborted) return;
      onRead();
    } catch {
      // Requests are expected to fail during fault injection.
      await pace(100);
    }
  }
}
