/** DNS for a large service works at old and new agents and gateways, at every step of the servers' upgrade from the last release. */

import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { TYPE_A, TYPE_AAAA, TYPE_SRV } from '../../../shared/dns/record-types.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { EVEN_TAG, lookUp, registerHosts, SERVICE } from '../../large-service.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';

const NAMES = [`${EVEN_TAG}.${SERVICE}.service`, `${EVEN_TAG}.query`, `${SERVICE}.service`, 'all.query'];

test('every mix answers, and follows changes', { timeout: 600_000 }, async () => {
  await using cluster = new LocalCluster({ release: releaseBuild(LAST_RELEASE) });
  await cluster.add({ servers: 3, clients: 2, hasGateway: false, joinsAll: true });
  const [oldPort, newPort] = await freePorts(2);
  await cluster.gateway('old', { GATEWAY_DNS_LISTEN: `127.0.0.1:${oldPort}` });
  const gateway = await cluster.gateway('new', { GATEWAY_DNS_LISTEN: `127.0.0.1:${newPort}` });
  await cluster.start();
  const put = (path, body) => cluster.call(cluster.clients[0], path, body);
  await registerHosts(put, 1200);
  for (const [Name, Tags] of [
    ['all', []],
    [EVEN_TAG, [EVEN_TAG]],
  ])
    await cluster.call(cluster.clients[0], 'query', { Name, Service: { Service: SERVICE, Tags } }, 'POST');

  for (const [step, member] of [cluster.clients[1], gateway, ...cluster.servers].entries()) {
    await member.run(CURRENT);
    await cluster.waitUntilReady();
    const Service = { Service: SERVICE, Address: `2001:db8::${step + 1}`, Tags: [EVEN_TAG] };
    await put('catalog/register', { Node: 'other', Address: '192.0.2.1', Service });
    for (const port of [oldPort, newPort, ...cluster.agents.map(({ ports }) => ports.dns)]) {
      for (const name of NAMES) {
        const answers = async (type) => (await lookUp(port, `${name}.consul`, type)).answers;
        const place = `${name} at port ${port} after upgrading ${member.name}`;
        expect((await answers(TYPE_A)).length, place).toBeGreaterThan(70);
        expect((await answers(TYPE_SRV)).length, place).toBeGreaterThan(10);
        await eventually(async () => (await answers(TYPE_AAAA))[0]?.rdata.bytes.at(-1) === step + 1, place);
      }
    }
  }
});
