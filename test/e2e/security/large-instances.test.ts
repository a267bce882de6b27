/** No way of writing makes an instance larger than the servers take, and a stored one fails no discovery. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { releaseBuild } from '../../releases.ts';

const many = (count, item) => Array.from({ length: count }, (_, i) => item(i));
const tags = (count) => many(count, (i) => `${i}`.padStart(20, 't'));
const service = (Name, tagCount, checkCount) => ({
  Name,
  Address: '10.0.0.5',
  Port: 80,
  Tags: tags(tagCount),
  Checks: many(checkCount, () => ({ TTL: '1h', Status: 'passing' })),
});
const TOO_LARGE = [400, expect.stringMatching(/is too large: .* use fewer checks or tags/)];

async function send(cluster, via, path, body, method = 'PUT') {
  const response = await cluster.fetch(via, path, { method, body: JSON.stringify(body) });
  return [response.status, await response.text()];
}

describe('a cluster', () => {
  let cluster: LocalCluster;
  beforeAll(async () => {
    cluster = await startCluster({ servers: 1, clients: 1 });
  });
  afterAll(() => cluster?.stop());

  test.each(['server1', 'client1', 'gateway'])('refuses growth beyond the limit at %s', async (name) => {
    const via = [...cluster.agents, cluster.firstGateway].find((member) => member.name === name);
    const put = (path, body, method?) => send(cluster, via, path, body, method);
    const checksOf = async () => (await cluster.call(via, `health/checks/${name}`)).length;

    expect(await put('agent/service/register', service(name, 1000, 1000))).toEqual(TOO_LARGE);
    expect(await cluster.call(via, `catalog/service/${name}`)).toEqual([]);
    // With these tags, 45 checks fit.
    expect(await put('agent/service/register', service(name, 1000, 45))).toEqual([200, '']);
    expect(await checksOf()).toBe(45);
    const another = { Name: 'another', TTL: '1h' };
    expect(await put('agent/check/register', { ...another, ServiceID: name })).toEqual(TOO_LARGE);
    expect(await put('agent/service/register', { ...service(name, 1000, 0), Check: another })).toEqual(
      TOO_LARGE,
    );
    expect(await put(`agent/service/${name}`, { Tags: tags(1100) }, 'PATCH')).toEqual(TOO_LARGE);
    expect(await checksOf()).toBe(45);

    expect(await put(`agent/service/maintenance/${name}?enable=true`)).toEqual([200, '']);
    expect(await checksOf()).toBe(46);
    expect(await put('agent/service/register?replace-existing-checks=true', service(name, 2000, 2))).toEqual([
      200,
      '',
    ]);
  });

  test('refuses it in the catalog and in transactions', async () => {
    const put = (path, body) => send(cluster, cluster.firstGateway, path, body);
    const check = (i) => ({ Node: 'external', CheckID: `c${i}`, ServiceID: 'db' });
    const entry = (count) => ({
      Node: 'external',
      Address: '10.0.0.6',
      Service: { Service: 'db', Tags: tags(1000) },
      Checks: many(count, check),
    });
    expect(await put('catalog/register', entry(1000))).toEqual(TOO_LARGE);
    expect((await put('catalog/register', entry(45)))[0]).toBe(200);
    expect(await put('txn', [{ Check: { Verb: 'set', Check: check(45) } }])).toEqual(TOO_LARGE);
    const failed = { ...check(0), Status: 'critical', Output: 'x'.repeat(100_000) };
    expect((await put('txn', [{ Check: { Verb: 'set', Check: failed } }]))[0]).toBe(200);
  });
});

test('an oversized instance of 0.10.0 keeps running, and is discovered with the others', async () => {
  await using cluster = await startCluster({ servers: 1, release: releaseBuild('0.10.0') });
  const gateway = cluster.firstGateway;
  const large = service('large', 1000, 200);
  for (const each of [large, service('small', 1, 1)])
    await cluster.call(gateway, 'agent/service/register', each);
  for (const member of [...cluster.agents, gateway]) await member.run(CURRENT);
  await cluster.waitUntilReady();

  const targets = await cluster.call(gateway, 'prometheus/sd?service=large&service=small');
  expect(targets.map(({ labels }) => labels.__meta_consul_service)).toEqual(['large', 'small']);
  expect(await (await cluster.fetch(gateway, 'prometheus/health')).text()).toContain('"small"');
  const headers = { 'X-Consul-Token': cluster.token };
  const dns = await (await fetch(`${gateway.url}/resolve?name=large.service.consul`, { headers })).json();
  expect(dns.Answer).toMatchObject([{ data: '10.0.0.5' }]);

  expect(await send(cluster, gateway, 'agent/service/register', large)).toEqual([200, '']);
  expect(await send(cluster, gateway, 'agent/service/register', service('large', 1000, 201))).toEqual(
    TOO_LARGE,
  );
  expect(await send(cluster, gateway, 'agent/check/fail/service:large:1')).toEqual([200, '']);
  await eventually(async () => (await cluster.call(gateway, 'health/service/large?passing')).length === 0);
});
