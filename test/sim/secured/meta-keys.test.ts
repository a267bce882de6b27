/**
 * Meta keys with `.`, `/` and `:` in floating services, on a cluster with default-deny ACLs.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { SERVERS, SecuredCluster } from './cluster.ts';

const REFUSAL = {
  status: 400,
  text: "Invalid Service Meta: Couldn't load metadata pair ('a.b', 'c'): Key contains invalid characters",
};

const register = (cluster, fields, call = {}) =>
  cluster.call('PUT', 'agent/service/register', {
    body: { Name: 'web', Address: '192.0.2.1', Meta: { 'a.b': 'c' }, ...fields },
    ...call,
  });

test('without the setting, the key is refused before any other fault, as in Consul', () =>
  SecuredCluster.run(async (cluster) => {
    expect(await register(cluster, { Meta: { 'a.b': 'c', a_b: 'd' } })).toMatchObject(REFUSAL);
    expect(await register(cluster, { Meta: { 'a.b': 'c', 'consul-x': 'd' } })).toMatchObject(REFUSAL);
    expect(await register(cluster, { Check: { HTTP: 'http://192.0.2.1/' } })).toMatchObject(REFUSAL);
  }));

test('without a server, the agent does not claim that a key is new', () =>
  SecuredCluster.run(async (cluster) => {
    const call = { via: 'client1', headers: ['X-Proconsul-Floating', '1'] };
    expect(await register(cluster, { ID: 'plain', Meta: {} }, call)).toMatchObject({ status: 200 });
    for (const server of SERVERS) cluster.kill(server);
    expect((await register(cluster, {}, call)).status).toBeGreaterThanOrEqual(500);
  }));

test("the servers' setting admits the key", () =>
  SecuredCluster.run(
    async (cluster) => {
      expect(await register(cluster, {})).toMatchObject({ status: 200 });
      expect(await cluster.ok('GET', 'catalog/service/web')).toMatchObject([{ ServiceMeta: { 'a.b': 'c' } }]);
    },
    undefined,
    { agentSettings: { extendedMetaKeys: true } },
  ));
