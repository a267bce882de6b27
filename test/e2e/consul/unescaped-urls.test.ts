/** URLs with non-ASCII characters, as curl sends them. Consul gives the expected responses. */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consulFlags } from '../../../launch/consul.ts';
import { startCluster } from '../../../launch/local-cluster.ts';
import { startProcess } from '../../../launch/process.ts';
import { fetchJson, freePorts, portFlags } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { findConsul } from '../tools.ts';

const program = findConsul();

describe.runIf(program !== undefined)('unescaped URLs', () => {
  let [cluster, consul, consulUrl] = [];
  beforeAll(async () => {
    const ports = (await freePorts(1))(0);
    const args = ['agent', '-dev', '-grpc-port=-1', ...consulFlags(program), ...portFlags(ports)];
    consul = startProcess({ name: 'consul', program, args });
    consulUrl = `http://127.0.0.1:${ports.http}`;
    cluster = await startCluster({ servers: 1, clients: 0, isSecured: true });
    await eventually(() => fetchJson(`${consulUrl}/v1/status/leader`));
  });
  afterAll(() => Promise.all([cluster?.stop(), consul?.stop()]));

  const curlAt =
    (url, ...common) =>
    async (method, target, ...flags) => {
      const request = [
        '-X',
        method,
        '--request-target',
        `/v1/${target}`,
        '-H',
        `X-Consul-Token: ${cluster.token}`,
      ];
      return (await promisify(execFile)('curl', ['-sS', ...request, ...common, ...flags, url])).stdout;
    };

  async function transcript(curl) {
    const service = { ID: '主机-1', Name: 'ne', Address: '127.0.9.1', Tags: ['生产'] };
    await curl('PUT', 'agent/service/register', '-d', JSON.stringify(service));
    const lines = [
      await curl('PUT', 'agent/service/maintenance/主机-1?enable=true&reason=Gerätetausch', '-f'),
    ];
    await eventually(async () => (await curl('GET', 'health/service/ne')).includes('maintenance'));
    for (const tag of ['生产', '生%E4%BA%A7', '测试']) {
      const found = JSON.parse(await curl('GET', `health/service/ne?tag=${tag}`));
      lines.push(
        found.map(({ Service, Checks }) => `${Service.ID} ${Checks.map(({ Notes }) => Notes).join('')}`),
      );
    }
    lines.push(await curl('PUT', 'agent/service/deregister/主机-1', '-f'));
    await eventually(async () => JSON.parse(await curl('GET', 'health/service/ne')).length === 0);
    return lines;
  }

  test('work in paths and queries, as in Consul', async () => {
    const expected = await transcript(curlAt(consulUrl));
    expect(expected).toContainEqual(['主机-1 Gerätetausch']);
    const gateway = cluster.firstGateway.url;
    for (const route of [[cluster.servers[0].url], [gateway], [gateway, '--http2-prior-knowledge']])
      expect(await transcript(curlAt(...route)), `${route}`).toEqual(expected);
  });

  test("work in a patch, and get advice where Node's parser refuses them", async () => {
    for (const { name, url } of [cluster.servers[0], cluster.firstGateway]) {
      const curl = curlAt(url);
      await curl('PUT', 'agent/service/register', '-d', JSON.stringify({ Name: name, Address: '127.0.9.1' }));
      await curl('PATCH', `agent/service/${name}?add-tag=生产`, '-f');
      expect(JSON.parse(await curl('GET', `agent/service/${name}`)).Tags).toEqual(['生产']);
      expect(await curl('PUT', 'kv/关闭', '-H', 'Connection: close')).toMatch(/^true/);
      expect(await curl('GET', 'kv/生产', '--http1.0')).toMatch(/^400 .*percent-encode the URL/);
      expect(await curl('GET', 'kv/a', '-H', 'Bad Name: 1')).toBe('400 Bad Request');
      expect(await curl('GET', 'kv/a', '-H', 'Host:')).toBe(
        await curlAt(consulUrl)('GET', 'kv/a', '-H', 'Host:'),
      );
      expect(await curl('GET', 'kv/a', '-H', 'Expect: more')).toBe(
        await curlAt(consulUrl)('GET', 'kv/a', '-H', 'Expect: more'),
      );
    }
  });
});
