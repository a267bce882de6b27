/** The Workers build on a model of Cloudflare's limits and cache, in front of real default-deny agents. */

import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { GatewayOptions } from '../../../gateway/api.ts';
import { type Call, gatewayOn } from '../../../gateway/testing/on-platform.ts';
import { workersPlatform } from '../../../gateway/testing/platform-model.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM } from '../../../launch/programs.ts';
import { PREFETCH_MS } from '../../../shared/http/permission-epoch.ts';
import { BATCH_PATH } from '../../../shared/model/read-batch.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';

const TOKEN = '0c5b7e1a-3d42-4f8b-a6c9-7e2d1f0b4a58';
const AUTH = { 'X-Consul-Token': TOKEN };
const ACL = `acl { enabled = true default_policy = "deny" tokens { initial_management = "${TOKEN}" } }`;
const network = fetch;
type Link = Parameters<typeof workersPlatform>[0];

const names = (prefix: string, count: number) => Array.from({ length: count }, (_, i) => `${prefix}${i}`);
const SERVICES = names('s', 150);
/** The limit of 100, of every kind. */
const TOPICS = [
  ...names('kv=k', 59).map((pair) => `${pair}/`),
  ...names('health=s', 20),
  ...names('service=s', 20),
  'services',
].join('&');

function useAgent() {
  let agent: LocalProcess;
  let url = '';
  const send = (path: string, init: RequestInit = {}) => network(url + path, { headers: AUTH, ...init });
  const put = async (path: string, body: unknown) => {
    const response = await send(path, { method: 'PUT', body: JSON.stringify(body) });
    expect(response.status).toBe(200);
    return response.json();
  };
  const register = (Service: string, Port: number) =>
    put('/v1/catalog/register', { Node: 'n1', Address: '10.0.0.1', Service: { Service, Port } });
  beforeAll(async () => {
    const [http, server, serf] = await freePorts(3);
    const ports = `ports { http = ${http} server = ${server} serf_lan = ${serf} serf_wan = -1 dns = -1 }`;
    const args = [AGENT_PROGRAM, 'agent', '-dev', '-log-level=error', `-hcl=${ACL}`, `-hcl=${ports}`];
    agent = startProcess({ name: 'agent', args });
    url = `http://127.0.0.1:${http}`;
    await eventually(async () => (await send('/v1/acl/token/self')).ok);
    for (const name of SERVICES) await register(name, 80);
  });
  afterAll(() => agent?.stop('SIGKILL'));
  const worker = (
    plan: Parameters<typeof workersPlatform>[1],
    settings: GatewayOptions['settings'] = {},
    link: Link = network,
  ) => {
    const platform = workersPlatform(link, plan);
    return { counts: platform.counts, call: gatewayOn(platform, { nodes: [url], token: TOKEN, settings }) };
  };
  return { send, put, register, worker };
}

type Agent = ReturnType<typeof useAgent>;

async function watch(call: Call, query: string, headers: Record<string, string> = AUTH) {
  const response = await call(`/v1/watch?${query}`, { headers });
  expect(response.status).toBe(200);
  const reader = (response.body as ReadableStream<Uint8Array>).getReader();
  onTestFinished(() => reader.cancel());
  const stream = {
    text: '',
    hasEnded: false,
    topics: (event: string) =>
      [...stream.text.matchAll(new RegExp(`event: ${event}\\ndata: {"topic":"(.*?)"`, 'g'))].map(
        ([, topic]) => topic,
      ),
  };
  void (async () => {
    for (let part = await reader.read(); !part.done; part = await reader.read())
      stream.text += Buffer.from(part.value);
    stream.hasEnded = true;
  })();
  return stream;
}

/** Upstream blocking queries last ten minutes here, so a change that waits for one to end is never seen. */
async function expectTimelyWatch({ put, register, worker }: Agent, subrequests: number) {
  const { call, counts } = worker({ subrequests }, { GATEWAY_MAX_UPSTREAM_WAIT: '0s' });
  const stream = await watch(call, TOPICS);
  await eventually(() => stream.topics('snapshot').length === 100);
  expect(counts.queued).toBe(0);
  await put('/v1/kv/k58/é', 'ü');
  await eventually(() => stream.topics('put').length === 1);
  await Promise.all([put('/v1/kv/k0/a', 1), register('s9', 81)]);
  await eventually(() => stream.topics('put').length === 4);
  expect(stream.topics('put').sort()).toEqual(['health:s9', 'kv:k0/', 'kv:k58/', 'service:s9']);
  expect(stream.text).toContain('"key":"k58/é"');
  expect(counts.queued).toBe(0);
  expect(stream.hasEnded).toBe(false);
}

/** Each subrequest advances the monotonic clock far enough for a token validation to become due. */
function slowLink(): Link {
  const now = performance.now.bind(performance);
  let skippedMs = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + skippedMs);
  onTestFinished(() => clock.mockRestore());
  return (url, init) => {
    skippedMs += PREFETCH_MS;
    return network(url, init);
  };
}

async function expectTargets({ worker }: Agent, subrequests: number) {
  const { call, counts } = worker({ subrequests }, {}, slowLink());
  const response = await call('/v1/prometheus/sd', { headers: AUTH });
  const groups = (await response.json()) as { labels: Record<string, string> }[];
  expect(groups.map(({ labels }) => labels.__meta_consul_service)).toEqual(expect.arrayContaining(SERVICES));
  expect(counts.queued).toBe(0);
}

/** @returns what an anonymous caller gets after an authorized read, and what that caller gets after a write */
async function readThroughCache({ put, worker }: Agent, isTunnel: boolean) {
  const { call } = worker({ isTunnel });
  const read = async (headers = {}) => {
    const response = await call('/v1/kv/app/targets.csv?raw', { headers });
    return response.ok ? response.json() : response.status;
  };
  await put('/v1/kv/app/targets.csv', 'old');
  expect([await read(), await read(AUTH)]).toEqual([403, 'old']);
  await put('/v1/kv/app/targets.csv', 'new');
  return [await read(), await read(AUTH)];
}

describe('with current agents', () => {
  const agent = useAgent();
  const { put, send, worker } = agent;
  const createToken = async (Name: string, Rules: string) => {
    await put('/v1/acl/policy', { Name, Rules });
    const token = (await put('/v1/acl/token', { Policies: [{ Name }] })) as Record<string, string>;
    return { accessor: token.AccessorID, headers: { 'X-Consul-Token': token.SecretID ?? '' } };
  };

  test('a watch with 100 topics is timely on the free plan', () => expectTimelyWatch(agent, 50));
  test('Prometheus discovery lists 150 services on the free plan', () => expectTargets(agent, 50));
  test.each([true, false])('a protected key is never cached (tunnel: %s)', async (isTunnel) => {
    expect(await readThroughCache(agent, isTunnel)).toEqual([403, 'new']);
  });

  test('a stream ends at the subrequest limit, and resumes with the changes in between', async () => {
    const first = await watch(
      worker({ subrequests: 12 }, { GATEWAY_MAX_UPSTREAM_WAIT: '10ms' }).call,
      'kv=r0/&kv=r1/',
    );
    await eventually(() => first.hasEnded);
    expect(first.text).not.toMatch(/event: refused|no agent answers/);
    await put('/v1/kv/r1/a', 1);
    const id = [...first.text.matchAll(/^id: (.*)$/gm)].at(-1)?.[1] ?? '';
    const second = await watch(worker({}).call, 'kv=r0/&kv=r1/', { ...AUTH, 'Last-Event-ID': id });
    await eventually(() => second.text.includes('"key":"r1/a"'));
  });

  test("a watch shows only what the caller's token may read, and ends when the token is deleted", async () => {
    const { accessor, headers } = await createToken('own', 'key_prefix "own/" { policy = "read" }');
    const stream = await watch(
      worker({}, { GATEWAY_MAX_UPSTREAM_WAIT: '200ms' }).call,
      'kv=own/&kv=other/',
      headers,
    );
    await put('/v1/kv/other/a', 1);
    await put('/v1/kv/own/a', 1);
    await eventually(() => stream.text.includes('"key":"own/a"'));
    await send(`/v1/acl/token/${accessor}`, { method: 'DELETE' });
    await eventually(() => stream.hasEnded);
    expect(stream.text).toContain('event: refused');
    expect(stream.text).not.toContain('other/a');
  });

  test('topics that exceed the size of a batch are read on their own', async () => {
    for (const name of names('/v1/kv/big/', 8)) await put(name, 'x'.repeat(450_000));
    const stream = await watch(worker({}).call, 'kv=big/&kv=small/');
    await put('/v1/kv/big/last', 1);
    await eventually(() => stream.topics('put').includes('kv:big/'));
    expect(stream.topics('snapshot')).toEqual(['kv:big/', 'kv:small/']);
  });

  test('each read in a batch gets the response that it gets alone', async () => {
    const { headers } = await createToken('some', 'key_prefix "mine" { policy = "read" }');
    await put('/v1/kv/mine%20%C3%A9', 1);
    await put('/v1/kv/theirs', 1);
    const paths = [
      '/v1/kv/mine%20%C3%A9',
      '/v1/kv/mine2',
      '/v1/kv/theirs',
      '/v1/health/service/s1',
      '/v1/kv/../acl/tokens',
    ];
    const query = paths.map((path) => `path=${encodeURIComponent(path)}`).join('&');
    const results = (await (await send(`${BATCH_PATH}?${query}`, { headers })).json()) as {
      Status: number;
      Body?: string;
    }[];
    expect(results.map(({ Status }) => Status)).toEqual([200, 404, 403, 200, 301]);
    for (const [i, path] of paths.slice(0, -1).entries())
      expect(results[i]?.Body ?? '').toBe(await (await send(path, { headers })).text());
  });

  test.each([
    ['no path', ''],
    ['101 paths', 'path=/v1/kv/a&'.repeat(101)],
    ['another endpoint', 'path=/v1/acl/tokens'],
    ['a query in a path', 'path=/v1/kv/a%3Findex=9'],
    ['too few indexes', 'path=/v1/kv/a&path=/v1/kv/b&index=1'],
    ['index 0', 'path=/v1/kv/a&path=/v1/kv/b&index=0&index=99999'],
  ])('a batch with %s is refused', async (_name, query) => {
    expect((await send(`${BATCH_PATH}?${query}`)).status).toBe(400);
  });
});
