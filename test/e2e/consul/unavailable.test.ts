/** The operations that real Consul does not support: the declarations match, and the gateway and the CLI report them. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { useOpenCluster } from '../security.ts';
import { findConsul } from '../tools.ts';

useOpenCluster();
const consul = findConsul('1.');

describe.runIf(consul)('in front of Consul', () => {
  let cluster: LocalCluster;
  const file = (name: string) => join(cluster.folder, name);

  beforeAll(async () => {
    const settings = { performance: { raft_multiplier: 1 } };
    cluster = await startCluster({ consul, servers: 1, isSecured: true, settings });
    await cluster.call(cluster.firstGateway, 'agent/service/register', { Name: 'web', Port: 80 });
    await cluster.cli(cluster.firstGateway, ['snapshot', 'save', file('backup.snap')]);
    writeFileSync(
      file('web.json'),
      JSON.stringify({ service: { name: 'web', address: '10.0.0.1', port: 81 } }),
    );
  });
  afterAll(() => cluster?.stop());

  test("every extension keeps Consul's status and body, and gets a warning", async () => {
    // The gateway serves the held request and the OpenAPI document itself.
    const { agentServiceHold: _hold, openApi: _openApi, ...proxied } = OPERATIONS;
    for (const { method, origin, path } of Object.values(proxied)) {
      if (!origin?.isExtension) continue;
      const target = path.slice('/v1/'.length).replace(/\{\w+\}/, 'web');
      const direct = await cluster.fetch(cluster.servers[0], target, { method });
      const response = await cluster.fetch(cluster.firstGateway, target, { method });
      expect([404, 405], path).toContain(direct.status);
      expect(response.status, path).toBe(direct.status);
      expect(await response.text(), path).toContain(await direct.text());
      expect(response.headers.get('x-proconsul-warning'), path).toContain('not available with Consul');
    }
    const missingKey = await cluster.fetch(cluster.firstGateway, 'kv/none');
    expect([missingKey.status, missingKey.headers.get('x-proconsul-warning')]).toEqual([404, null]);
  });

  test.each([
    'acl explain service:read web',
    'apply -owner=test -yes -f @web.json',
    'consumers web',
    'export',
    'force-leave -gateway old',
    'history',
    'history -follow',
    'kv purge a',
    'kv rollback a',
    'kv versioning disable a/',
    'kv versioning enable a/',
    'kv versioning list',
    'kv versions a',
    'kv versions -deleted a/',
    'move -status',
    'services reclaim',
    'services update -id=web -port=81',
    'snapshot restore -exact @backup.snap',
    'undo -since=1h',
    'undo -key=a -snapshot @backup.snap',
    'upgrade check',
  ])('%s is unavailable through the gateway', async (line) => {
    const args = line.split(' ').map((word) => (word.startsWith('@') ? file(word.slice(1)) : word));
    expect(await cluster.cli(cluster.firstGateway, args)).toMatchObject({
      code: 1,
      output: expect.stringContaining('not available with Consul'),
    });
    expect((await cluster.call(cluster.firstGateway, 'agent/service/web')).Port).toBe(80);
  });

  test.each(['history -token=unknown', 'services update -id=web -port=81', 'undo -since=1h'])(
    '%s is unavailable at the agent',
    async (line) => {
      const { code, output } = await cluster.cli(cluster.servers[0], line.split(' '));
      expect([code, output]).toEqual([1, expect.stringContaining('not available with Consul')]);
    },
  );

  test('doctor names what it cannot check', async () => {
    const { Config } = await cluster.call(cluster.firstGateway, 'agent/self');
    const { output } = await cluster.cli(cluster.firstGateway, ['doctor']);
    expect(output).not.toMatch(/All is well|needs Proconsul|404/);
    expect(output).toContain(
      Config.Version.startsWith('1.8.')
        ? 'Consul before 1.12 is not supported'
        : 'Not checked: the health of services (not available with Consul)',
    );
  });
});
