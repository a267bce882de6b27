/** A client that reads one listing from every server and gateway in turn, in all consistency modes. */

import { randomInt } from '../../shared/env.ts';
import { READ_MODES, readRequest } from '../checkers/read-order.ts';
import { pace } from '../timing.ts';
import type { Cluster } from './cluster.ts';
import type { Connections } from './exchange.ts';
import type { Workload } from './kv-clients.ts';

/** Its index rises with each write of the key clients. */
const TARGET = '/v1/kv/kv/?keys';
/** A paused server must not keep the reader from the others. */
const TIMEOUT_MS = 500;

export async function runReader(
  { random, recorder, stop }: Workload,
  { gateways, servers }: Cluster,
  connections: Connections,
): Promise<void> {
  const members = [...servers, ...gateways];
  let highest = 0;
  while (!stop.aborted) {
    await pace(10 * random.next());
    const at = randomInt(random, members.length);
    const { name = '', url = '' } = members[at] ?? {};
    const mode = READ_MODES[randomInt(random, at < servers.length ? 3 : 4)] ?? 'stale';
    const { headers, target } = readRequest(TARGET, mode, highest);
    const start = recorder.now();
    const outcome = await connections.send(url, {
      method: 'GET',
      path: target,
      headers,
      timeoutMs: TIMEOUT_MS,
    });
    if (outcome.kind !== 'answered' || outcome.index === 0) continue;
    recorder.reads.push({ mode, via: name, start, end: recorder.now(), index: outcome.index });
    highest = Math.max(highest, outcome.index);
  }
}
