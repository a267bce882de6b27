/** The data and the workloads of the cache benchmark. */

import { Resolver } from 'node:dns/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LocalCluster } from '../../launch/local-cluster.ts';
import type { AgentMember } from '../../launch/member.ts';
import { inParallel } from '../../shared/async/in-parallel.ts';
import { runDnsLoad } from '../harness/dns-load.ts';
import { httpRequestBytes, runHttpLoad } from '../harness/http-load.ts';
import { randomIndex } from '../harness/workloads.ts';

interface Site {
  readonly cluster: LocalCluster;
  readonly server: AgentMember;
  /** The HTTP and DNS listeners that take the load. */
  readonly url: URL;
  readonly dnsPort: number;
  readonly cleanup: AsyncDisposableStack;
}

/** @returns the number of completed requests @throws Error on an error response */
type Turn = (durationMs: number) => Promise<number>;
export type Workload = (site: Site) => Turn | Promise<Turn>;

export const READER_TOKEN = '0c7d3a52-96e1-4b8f-a2d4-5e1f7b9c3d60';
const AS_READER = { 'X-Consul-Token': READER_TOKEN };
const SERVICES = 100;
const INSTANCES = 1000;
const CONCURRENCY = 32;
const WATCHERS = 100;

/** Registers each instance on a node of its own. */
export async function populate({ cluster, server }: Site, instances = INSTANCES): Promise<void> {
  const Rules = ['service', 'node', 'key'].map((kind) => `${kind}_prefix "" { policy = "read" }`).join('\n');
  await cluster.call(server, 'acl/policy', { Name: 'reader', Rules });
  await cluster.call(server, 'acl/token', { SecretID: READER_TOKEN, Policies: [{ Name: 'reader' }] });
  for (const agent of cluster.agents) await cluster.call(agent, 'agent/token/dns', { Token: READER_TOKEN });
  const url = new URL(server.url);
  const request = (n: number) =>
    httpRequestBytes(
      'PUT',
      url,
      '/v1/catalog/register',
      Buffer.from(JSON.stringify(instance(n))),
      cluster.token,
    );
  await runHttpLoad({ url, connections: CONCURRENCY, requests: instances, request });
}

/** @param path in which `*` stands for the number of a random service */
export function reads(path: string, { connections = CONCURRENCY, encoding = 'identity' } = {}): Workload {
  return ({ url }) => {
    const headers = `Host: ${url.host}\r\nX-Consul-Token: ${READER_TOKEN}\r\nAccept-Encoding: ${encoding}\r\n`;
    const requests = Array.from({ length: SERVICES }, (_, n) =>
      Buffer.from(`GET ${path.replace('*', String(n))} HTTP/1.1\r\n${headers}\r\n`),
    );
    const request = (n: number) => requests[randomIndex(n) % SERVICES] as Buffer;
    return async (durationMs) => (await runHttpLoad({ url, connections, durationMs, request })).requests;
  };
}

/** @param pattern in which `*` stands for the number of the client */
export function lookups(pattern: string, type: number): Workload {
  return ({ dnsPort: port }) =>
    async (durationMs) => {
      const clients = Array.from({ length: CONCURRENCY }, (_, n) =>
        runDnsLoad({
          host: '127.0.0.1',
          port,
          name: pattern.replace('*', String(n)),
          type,
          inFlight: 1,
          durationMs,
        }),
      );
      return (await Promise.all(clients)).reduce((sum, { requests }) => sum + requests, 0);
    };
}

/** Resolves each instance's address once after a registration, so that no query result is reused. */
export const addressSweeps: Workload = (site) => {
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${site.dnsPort}`]);
  const addresses = Array.from({ length: INSTANCES }, (_, n) => instance(n).Service.Address);
  return afterEachChange(site, INSTANCES, () =>
    inParallel(addresses, CONCURRENCY, (each) => resolver.reverse(each)),
  );
};

/** Blocking queries for one service, which a change then completes. */
export const blockingQueries: Workload = ({ cluster, server, url }) => {
  const read = async (index: number) => {
    const response = await fetch(new URL(`/v1/health/service/app-0?index=${index}`, url), {
      headers: AS_READER,
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`a blocking query failed: ${response.status} ${text}`);
    return Number(response.headers.get('x-consul-index'));
  };
  return async (durationMs) => {
    const index = await read(0);
    const change = () => cluster.call(server, 'catalog/register', instance(0, `after-${index}`));
    await Promise.all([
      ...Array.from({ length: WATCHERS }, () => read(index)),
      sleep(durationMs / 2).then(change),
    ]);
    return WATCHERS;
  };
};

/** Change streams of one service. Each delivered event counts as a request. */
export const streams: Workload = async (site) => {
  const open = async () => {
    const { body, status } = await fetch(new URL('/v1/watch?health=app-0', site.url), { headers: AS_READER });
    if (status !== 200 || body === null) throw new Error(`a stream was refused with status ${status}`);
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    site.cleanup.defer(() => reader.cancel());
    return async (marker: string) => {
      for (let text = ''; !text.includes(marker);) {
        const { done, value } = await reader.read();
        if (done) throw new Error(`a stream ended: ${text}`);
        text += value;
      }
    };
  };
  const receivers = await Promise.all(Array.from({ length: WATCHERS }, open));
  return afterEachChange(site, WATCHERS, (tag) => Promise.all(receivers.map((receive) => receive(tag))));
};

/** Retags an instance and calls `read`, repeatedly. @param requests that one call completes */
function afterEachChange(
  { cluster, server }: Site,
  requests: number,
  read: (tag: string) => Promise<unknown>,
): Turn {
  let changes = 0;
  return async (durationMs) => {
    const before = changes;
    for (const endMs = performance.now() + durationMs; performance.now() < endMs;) {
      const tag = `change-${changes++}`;
      await cluster.call(server, 'catalog/register', instance(0, tag));
      await read(tag);
    }
    return (changes - before) * requests;
  };
}

function instance(n: number, tag = 'v1') {
  const ID = `instance-${n}`;
  const host = `${n % 250}.${Math.floor(n / 250)}`;
  return {
    Node: `host-${n}`,
    Address: `10.0.${host}`,
    NodeMeta: { zone: 'a', rack: `r${n % 20}` },
    Service: { ID, Service: `app-${n % SERVICES}`, Address: `10.1.${host}`, Tags: ['http', tag], Port: 8080 },
    Check: { Name: 'alive', CheckID: `service:${ID}`, ServiceID: ID, Status: 'passing' },
  };
}
