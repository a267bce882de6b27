/** The gateway hides leader elections of real Consul servers from its clients. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { type AgentPorts, fetchJson, freePorts, portFlags } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { startTestGateway, type TestGateway } from '../../e2e/gateway-process.ts';
import { findConsul } from '../../e2e/tools.ts';

const consul = findConsul();
const SERVERS = 3;
const CLIENTS = 16;

describe.runIf(consul !== undefined)('three Consul servers behind the gateway', () => {
  const folder = temporaryFolder();
  let ports: readonly AgentPorts[];
  let servers: readonly LocalProcess[];
  let gateway: TestGateway;
  const urlOf = (index: number) => `http://127.0.0.1:${ports[index]?.http}`;
  const leader = async () => {
    const responses = await Promise.all(
      ports.map((_, i) => fetchJson<string>(`${urlOf(i)}/v1/status/leader`)),
    );
    const address = responses.find(Boolean);
    const index = ports.findIndex(({ server }) => address === `127.0.0.1:${server}`);
    return index === -1 ? undefined : index;
  };

  beforeAll(async () => {
    const portsOf = await freePorts(SERVERS);
    ports = Array.from({ length: SERVERS }, (_, i) => portsOf(i));
    servers = ports.map((own, i) => {
      const joins = ports.map(({ serfLan }) => `-retry-join=127.0.0.1:${serfLan}`);
      const args = ['agent', '-server', `-node=s${i}`, `-bootstrap-expect=${SERVERS}`, '-retry-interval=1s'];
      args.push(`-data-dir=${folder.path}/s${i}`, '-serf-wan-port=-1');
      return startProcess({
        name: `s${i}`,
        program: consul ?? '',
        args: [...args, ...joins, ...portFlags(own)],
      });
    });
    await eventually(leader, 'a leader');
    gateway = await startTestGateway(ports.map((_, i) => urlOf(i)).join(','));
  });
  afterAll(async () => {
    await gateway?.process.stop();
    await Promise.all((servers ?? []).map((server) => server.stop('SIGKILL')));
    folder.remove();
  });

  test('an election fails only the writes in flight at the killed leader', async () => {
    const failures: string[] = [];
    let done = 0;
    let isOver = false;
    const client = async (number: number) => {
      for (let i = 0; !isOver; i++) {
        const isWrite = number % 2 === 0;
        const sent = isWrite ? { method: 'PUT', body: String(i) } : {};
        const response = await fetch(`${gateway.url}/v1/kv/client/${number}`, sent);
        const text = await response.text();
        done++;
        if (response.status !== 200 && !(response.status === 404 && !isWrite))
          failures.push(`${isWrite ? 'write' : 'read'} ${response.status} ${text}`);
      }
    };
    const clients = Array.from({ length: CLIENTS }, (_, number) => client(number));
    await eventually(() => done > 10 * CLIENTS, 'client progress');
    const old = await eventually(leader, 'the leader');
    servers[old]?.kill('SIGKILL');
    await eventually(async () => {
      const now = await leader();
      return now !== undefined && now !== old;
    }, 'another leader');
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
