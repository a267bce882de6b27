/** One change sends a large response to many readers over TLS, at a process that has 512 MiB. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { Agent, get } from 'node:https';
import { createSecureContext } from 'node:tls';
import { crc32, createGunzip } from 'node:zlib';
import { describe, expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { atRate, runFor } from '../../timing.ts';
import { createMemoryCgroup } from './memory-cgroup.ts';

const MIB = 2 ** 20;
const LIMIT_BYTES = 512 * MIB;
const CLIENT = { secureContext: createSecureContext(), rejectUnauthorized: false };
/** Readers start late, so that the responses pile up as on a slow link. */
const PAUSE_MS = 2000;

const instance = (i: number, port = 80) => ({
  Node: `node-${i}`,
  Address: '192.0.2.1',
  Service: { Service: 'web', Port: port, Meta: { build: 'b'.repeat(400) } },
});
const service = {
  path: 'health/service/web?',
  async fill(put) {
    for (let i = 0; i < 1500; i += 50)
      await Promise.all(Array.from({ length: 50 }, (_, n) => put('catalog/register', instance(i + n))));
  },
  change: (put) => put('catalog/register', instance(0, 81)),
};
const putKey = (put) => put('kv/large', randomBytes(400_000));
const key = { path: 'kv/large?', fill: putKey, change: putKey };
const putSmallKey = (put) => put('kv/large', randomBytes(30_000));
const putLeaf = (put, i = 0) => put(`kv/tree/${i}`, randomBytes(30_000));
const tree = {
  path: 'kv/tree?recurse',
  fill: (put) => Promise.all(Array.from({ length: 100 }, (_, i) => putLeaf(put, i))),
  change: putLeaf,
};

/**
 * With `isDistinct`, as with different tokens, a gateway cannot coalesce the requests. With `isFull`, the HTTP/1.1
 * connections alone nearly fill a gateway or a server.
 */
const ROWS = {
  '500 watchers of 1,500 instances': { ...service, readers: 500 },
  '500 watchers of 1,500 instances with gzip': { ...service, readers: 500, isCompressed: true },
  '2,000 watchers of a 400 kB key': { ...key, readers: 2000 },
  '2,000 watchers of a 400 kB key with gzip': { ...key, readers: 2000, isCompressed: true },
  '2,000 distinct watchers of a raw 400 kB key': {
    ...key,
    path: 'kv/large?raw',
    readers: 2000,
    isDistinct: true,
  },
  '7,500 watchers of a 30 kB key': {
    ...key,
    fill: putSmallKey,
    change: putSmallKey,
    readers: 7500,
    isFull: true,
  },
  '300 watchers of a 4 MB tree': { ...tree, readers: 300 },
  '400 distinct watchers of a 4 MB tree': { ...tree, readers: 400, isDistinct: true },
  '200 plain reads of a 4 MB tree': { ...tree, readers: 200, change: undefined },
};

/** Where the limit is not enforced, it is configured, with the heap that Node.js would choose. */
async function start(via: string) {
  const cgroup = createMemoryCgroup(LIMIT_BYTES);
  const limited = { wrapper: cgroup?.wrapper ?? ['env', 'NODE_OPTIONS=--max-old-space-size=256'] };
  const cluster = new LocalCluster();
  onTestFinished(async () => {
    await cluster.stop();
    cgroup?.remove();
  });
  await cluster.add({
    servers: 1,
    clients: via === 'a client agent' ? 1 : 0,
    isSecured: true,
    hasGateway: false,
    settings: {
      limits: {
        http_max_conns_per_client: 0,
        ...(!cgroup && via !== 'a gateway' && { memory_max_bytes: LIMIT_BYTES }),
      },
    },
  });
  const agent = cluster.agents.at(-1);
  for (const each of cluster.agents) each.start([], each === agent && via !== 'a gateway' ? limited : {});
  await cluster.waitUntilReady();
  if (via !== 'a gateway') return { cluster, pid: agent.process.pid, port: agent.settings.ports.https };
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_TLS_CERT: `${cluster.folder}/init/server1/cert.pem`,
    GATEWAY_TLS_KEY: `${cluster.folder}/init/server1/key.pem`,
    GATEWAY_MEMORY_LIMIT: `${cgroup ? 0 : LIMIT_BYTES}`,
  });
  gateway.start([], limited);
  return { cluster, pid: gateway.process.pid, port: gateway.port };
}

/** `sent` resolves once the connection has taken the request. */
function http1(port: number) {
  const agent = new Agent({ ...CLIENT, keepAlive: true, maxFreeSockets: 10_000 });
  onTestFinished(() => agent.destroy());
  return (path, headers) => {
    const request = get({ agent, host: '127.0.0.1', port, path, headers });
    const response = once(request, 'response').then(([body]) => [body.statusCode, body.headers, body]);
    return { sent: new Promise((resolve) => request.on('finish', resolve).on('error', resolve)), response };
  };
}

/** The windows are those of Go's client. */
function http2(port: number, isShared: boolean) {
  let session: ClientHttp2Session | undefined;
  return (path, headers) => {
    if (!isShared || session === undefined) {
      const options = {
        ...CLIENT,
        maxSessionMemory: 4000,
        settings: { initialWindowSize: isShared ? 65_535 : 4 * MIB },
      };
      const opened = connectHttp2(`https://127.0.0.1:${port}`, options).on('error', () => undefined);
      opened.on('connect', () => opened.setLocalWindowSize(2 ** 30));
      onTestFinished(() => opened.destroy());
      session = opened;
    }
    const stream = session.request({ ':path': path, ...headers });
    const response = once(stream, 'response').then(([fields]) => [fields[':status'], fields, stream]);
    return { sent: stream.pending && once(stream, 'ready'), response };
  };
}

async function checksumOf([status, headers, body]): Promise<string> {
  let sum = 0;
  for await (const chunk of headers['content-encoding'] ? body.compose(createGunzip()) : body)
    sum = crc32(chunk, sum);
  return `${status} ${headers['x-consul-index']} ${sum}`;
}

const [HTTP1, HTTP2] = ['HTTP/1.1', 'HTTP/2'];
const VIAS = ['a gateway', 'a server', 'a client agent'];
const CASES = VIAS.flatMap((via, v) =>
  Object.entries(ROWS).flatMap(([name, { isFull }], n) => {
    if (isFull) return v < 2 ? [[via, name, HTTP1]] : [];
    // Each row costs up to 2 GB of TLS, so agents alternate between the protocols.
    return (v === 0 ? [HTTP1, HTTP2] : [(v + n) % 2 === 0 ? HTTP2 : HTTP1]).map((protocol) => [
      via,
      name,
      protocol,
    ]);
  }),
);

describe.runIf(process.platform === 'linux')('within 512 MiB', () => {
  test.each(CASES)('%s serves %s over %s', { timeout: 300_000 }, async (via, name, protocol) => {
    const { path, fill, change, readers, isCompressed, isDistinct } = ROWS[name];
    const { cluster, pid, port } = await start(via);
    const put = async (target, value) => {
      const body = value instanceof Uint8Array ? value : JSON.stringify(value);
      const response = await cluster.fetch(cluster.servers[0], target, { method: 'PUT', body });
      expect(await response.text()).toContain('true');
    };
    await fill(put);
    const headers = { 'x-consul-token': cluster.token, ...(isCompressed && { 'accept-encoding': 'gzip' }) };
    const plain = http1(port);
    const read = async (target) => checksumOf(await plain(`/v1/${target}`, headers).response);
    await eventually(async () => (await read(path)).startsWith('200'));
    const index = change ? `&index=${(await read(path)).split(' ')[1]}` : '';

    const send = protocol === HTTP2 ? http2(port, change === undefined) : http1(port);
    let peakBytes = 0;
    using _sampler = atRate(20, () => {
      // The kernel can reclaim the pages of files.
      const kib = /RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
      peakBytes = Math.max(peakBytes, 1024 * Number(kib));
    });
    const resumed = Promise.withResolvers();
    const results = [];
    while (results.length < readers) {
      const batch = Array.from({ length: 50 }, (_, i) =>
        send(`/v1/${path}${index}${isDistinct ? `&reader=${results.length + i}` : ''}`, headers),
      );
      const finish = (response) => resumed.promise.then(() => checksumOf(response));
      results.push(...batch.map(({ response }) => response.then(finish).catch(String)));
      await Promise.all(batch.map(({ sent }) => sent));
    }
    expect(await read('status/leader')).toMatch(/^200/);
    await change?.(put);
    await runFor(PAUSE_MS);
    // No large response has been read yet.
    expect(await read('catalog/datacenters')).toMatch(/^200/);
    resumed.resolve();

    const received = new Set(await Promise.all(results));
    expect([...received]).toEqual([await read(path)]);
    expect(peakBytes).toBeLessThan(LIMIT_BYTES);
  });
});
