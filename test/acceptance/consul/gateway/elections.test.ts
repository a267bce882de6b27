/** The gateway hides leader elections of real Consul servers from its clients. */

import { describe, expect, test } from 'vitest';
import { eventually } from '../../../../shared/testing/eventually.ts';
import { consul, startConsulCluster } from './installation.ts';

const CLIENTS = 16;

describe.runIf(consul !== undefined)('three Consul servers behind the gateway', () => {
  test('an election fails only the writes in flight at the killed leader', async () => {
    await using cluster = await startConsulCluster({ servers: 3 });
    const failures: string[] = [];
    let done = 0;
    let isOver = false;
    const client = async (number: number) => {
      for (let i = 0; !isOver; i++) {
        const isWrite = number % 2 === 0;
        const sent = isWrite ? { method: 'PUT', body: String(i) } : {};
        const response = await cluster.fetch(cluster.firstGateway, `kv/client/${number}`, sent);
        const text = await response.text();
        done++;
        if (response.status !== 200 && !(response.status === 404 && !isWrite))
          failures.push(`${isWrite ? 'write' : 'read'} ${response.status} ${text}`);
      }
    };
    const clients = Array.from({ length: CLIENTS }, (_, number) => client(number));
    await eventually(() => done > 10 * CLIENTS, 'client progress');
    await (await cluster.leader()).crash();
    await cluster.leader();
    const before = done;
    await eventually(() => done > before + 10 * CLIENTS, 'client progress after the election');
    isOver = true;
    await Promise.all(clients);
    // An in-flight write may have been applied. Consul has no idempotency keys, so it is not retried.
    const isIndeterminate = (failure: string) =>
      /^write 50\d .*(may or may not|rpc error making call: .*(EOF|stream closed|session shutdown|connection reset|broken pipe|closed network connection))/.test(
        failure,
      );
    expect(failures.filter((failure) => !isIndeterminate(failure))).toEqual([]);
    expect(failures.length).toBeLessThanOrEqual(CLIENTS);
  });
});
