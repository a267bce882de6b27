/**
 * `/v1/catalog/services?tag=` and `/v1/catalog/service/NAME?passing` at an agent, and through gateways in front of Proconsul and of Consul.
 *
 * @module-tag default-tier
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request, requestJson } from '../../../shared/testing/request.ts';
import {
  consul,
  createToken,
  type Gateway,
  startConsulCluster,
  startGateway,
} from '../consul/gateway/installation.ts';
import { installPackage, WORKER } from '../gateway-runtimes.ts';

const ODD = '/a "b" \\ é&';
const INSTANCES = {
  'both-1': ['Edge', 'blue', ODD],
  'both-2': ['other'],
  'split-1': ['edge'],
  'split-2': ['blue', ODD],
  'plain-1': [],
};
const SPLIT = ['blue', 'edge', ODD].sort();
const BOTH = ['Edge', 'blue', 'other', ODD].sort();

for (const kind of ['Proconsul', 'Consul'])
  describe.runIf(kind === 'Proconsul' || consul !== undefined)(kind, () => {
    const urls = {};
    let cluster: LocalCluster;
    let worker: Gateway;
    let canFilter = true;

    const register = (ID, Tags) =>
      cluster.call(cluster.agents[0], 'catalog/register', {
        Node: 'rack',
        Address: '127.0.0.9',
        Service: { ID, Service: ID.split('-')[0], Tags },
      });

    beforeAll(async () => {
      cluster = await (kind === 'Consul'
        ? startConsulCluster({ servers: 1 })
        : startCluster({ servers: 1, isSecured: true }));
      installPackage(cluster.folder);
      worker = await startGateway(cluster, WORKER);
      Object.assign(urls, {
        agent: cluster.agents[0].url,
        gateway: cluster.firstGateway.url,
        Worker: worker.url,
      });
      for (const [ID, Tags] of Object.entries(INSTANCES)) await register(ID, Tags);
      canFilter = !(
        'plain' in (await cluster.call(cluster.agents[0], 'catalog/services?filter=ServiceName==both'))
      );
    });
    afterAll(async () => {
      await worker?.[Symbol.asyncDispose]();
      await cluster?.stop();
    });

    describe.each([...(kind === 'Proconsul' ? ['agent'] : []), 'gateway', 'Worker'])('%s', (entry) => {
      const send = (query, token = cluster.token) =>
        request(`${urls[entry]}/v1/catalog/services?${query}`, { token });
      const list = async (query, token?) => {
        const listed = await requestJson(`${urls[entry]}/v1/catalog/services?${query}`, {
          token: token ?? cluster.token,
        });
        return Object.fromEntries(Object.entries(listed).map(([name, tags]) => [name, tags.sort()]));
      };

      const expectRefusal = async (query, token?) =>
        expect(await send(query, token)).toMatchObject({
          status: 400,
          text: expect.stringContaining('/v1/catalog/service/NAME?tag='),
        });

      test('one tag selects services in any letter case, with all their tags', async () => {
        for (const query of ['tag=edge', 'tag=EDGE&tag=edge&stale', 'tag=edge&tag=&cached'])
          expect(await list(query)).toEqual({ both: BOTH, split: SPLIT });
        expect(await list('tag=none&tag=edge')).toEqual({});
        expect(await list('tag=edge&node-meta=a:b')).toEqual({});
        expect(await list('tag=')).toHaveProperty('plain');
        expect((await send('tag=edge&dc=nowhere')).status).toBeGreaterThanOrEqual(500);
      });

      test('several tags must be on one instance, or are refused where Consul cannot tell', async () => {
        if (!canFilter) return expectRefusal('tag=edge&tag=blue');
        for (const other of ['blue', ODD])
          expect(await list(`tag=edge&tag=${encodeURIComponent(other)}`)).toEqual({ both: BOTH });
        expect(await list('tag=edge&tag=blue&filter=ServiceID==none or ServiceName==split')).toEqual({});
      });

      test('passing omits failing instances, also for a blocking query and a filter', async () => {
        const Service = `checked-${entry}`;
        const setStatus = (ID, Status) =>
          cluster.call(cluster.agents[0], 'catalog/register', {
            Node: `rack-${entry}`,
            Address: '127.0.0.9',
            Service: { ID, Service, Port: 80 },
            Check: { CheckID: ID, Name: ID, ServiceID: ID, Status },
          });
        const read = (query) =>
          request(`${urls[entry]}/v1/catalog/service/${Service}?${query}`, { token: cluster.token });
        const idsIn = ({ text }) => JSON.parse(text).map(({ ServiceID }) => ServiceID);
        for (const [ID, Status] of Object.entries({
          a: 'passing',
          b: 'warning',
          c: 'critical',
          d: 'passing',
        }))
          await setStatus(ID, Status);
        let reply = await read('passing');
        expect([idsIn(reply), reply.headers.get('x-proconsul-warning')]).toEqual([['a', 'd'], null]);
        expect(idsIn(await read('passing=true&cached&filter=ServiceID!=a'))).toEqual(['d']);
        expect(idsIn(await read('passing=false'))).toEqual(['a', 'b', 'c', 'd']);
        expect((await read('passing=maybe')).status).toBe(400);

        const next = () => read(`passing&index=${reply.headers.get('x-consul-index')}&wait=10m`);
        const waiting = next();
        await setStatus('c', 'passing');
        for (reply = await waiting; idsIn(reply).length === 2;) reply = await next();
        expect(idsIn(reply)).toEqual(['a', 'c', 'd']);
      });

      test('a token sees only its services, and needs no node:read', async () => {
        const token = await createToken(cluster, `reader-${entry}`, 'service "both" { policy = "read" }');
        expect(await list('tag=edge', token)).toEqual({ both: BOTH });
        if (canFilter) expect(await list('tag=edge&tag=blue', token)).toEqual({ both: BOTH });
        else await expectRefusal('tag=edge&tag=blue', token);
      });

      test.each(['', '&stale'])(
        "a blocking query%s sees a change that keeps the service's tags",
        async (mode) => {
          if (!canFilter) return expectRefusal(`tag=edge&tag=blue${mode}`);
          await register('moved-1', ['x']);
          await register('moved-2', ['y']);
          const query = `tag=x&tag=y${mode}`;
          await eventually(async () => !('moved' in (await list(query))));
          let reply = await send(query);
          const next = () => send(`${query}&index=${reply.headers.get('x-consul-index')}&wait=10m`);
          const waiting = next();
          await register('moved-1', ['x', 'y']);
          for (reply = await waiting; !reply.text.includes('moved');) reply = await next();
          expect(Object.keys(JSON.parse(reply.text))).toEqual(['moved']);
        },
      );
    });
  });
