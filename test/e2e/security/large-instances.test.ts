/** No way of writing makes an instance larger than the servers take. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';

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
