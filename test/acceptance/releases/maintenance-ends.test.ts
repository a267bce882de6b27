/**
 * 0.10.0 keeps the end of timed maintenance only in the check's output.
 *
 * @module-tag default-tier
 */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { releaseBuild } from '../../releases.ts';

test('timed maintenance works at every step of an upgrade from 0.10.0', async () => {
  await using cluster = await startCluster({ release: releaseBuild('0.10.0'), servers: 1, clients: 2 });
  const [[server], [old, upgraded], gateway] = [cluster.servers, cluster.clients, cluster.firstGateway];
  const homes = { 'own-old': old, 'own-new': upgraded, 'floating-old': old, 'floating-new': upgraded };
  const names = Object.keys(homes);
  for (const [Name, { url }] of Object.entries(homes)) {
    const headers = Name.startsWith('floating') ? { 'X-Proconsul-Floating': '1' } : {};
    const body = JSON.stringify({ Name, Address: '127.0.0.9' });
    const { status } = await request(`${url}/v1/agent/service/register`, { method: 'PUT', headers, body });
    expect(status).toBe(200);
  }
  const enable = async (duration) => {
    for (const name of names)
      await cluster.call(gateway, `agent/service/maintenance/${name}?enable=true&for=${duration}`, {});
  };
  const inMaintenance = async () =>
    (await cluster.call(server, 'health/state/critical')).filter(({ Type }) => Type === 'maintenance');
  /** Every end is this far away, give or take the duration of the test. */
  const haveEnds = (hours) =>
    eventuallyHolds(async () => {
      const instances = await cluster.call(server, 'internal/proconsul/definitions');
      const left = instances.flatMap(({ MaintenanceEnd: end }) => (end ? Date.parse(end) - Date.now() : []));
      expect(left.map((ms) => Math.round(ms / 3_600_000))).toEqual(names.map(() => hours));
    });
  const withField = async () =>
    (await inMaintenance()).flatMap((check) => (check.MaintenanceEnd ? check.ServiceID : [])).sort();
  const restart = async (member, build = CURRENT) => {
    await member.run(build, 'SIGKILL');
    await cluster.waitUntilReady();
  };

  await enable('1h');
  await restart(upgraded);
  await haveEnds(1);
  expect(await cluster.call(upgraded, 'agent/checks')).toMatchObject({
    '_service_maintenance:own-new': { Output: expect.stringContaining('ends at') },
  });
  await enable('2h');
  await haveEnds(2);
  expect(await withField()).toEqual([]);

  await restart(server);
  await haveEnds(2);
  await enable('3h');
  await haveEnds(3);
  expect(await withField()).toEqual(['floating-new', 'floating-old', 'own-new']);

  for (const build of [CURRENT, releaseBuild('0.10.0'), CURRENT]) {
    await restart(upgraded, build);
    expect(await cluster.call(upgraded, 'agent/checks')).toHaveProperty(['_service_maintenance:own-new']);
    await haveEnds(3);
  }
  await enable('1s');
  await eventuallyHolds(async () => expect(await inMaintenance()).toEqual([]));
});
