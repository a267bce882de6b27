/** Meta keys with `.`, `/` and `:` beside a real Consul, which cannot store them. */

import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM } from '../../../launch/programs.ts';
import { findConsul } from '../../e2e/tools.ts';

const consul = findConsul();

describe.runIf(consul !== undefined)('extended Meta keys', () => {
  let [old, present]: LocalCluster[] = [];
  const register = (cluster, Meta, Status = 'passing') =>
    cluster.call(cluster.servers[0], 'catalog/register', {
      Node: 'external',
      Address: '127.0.0.1',
      Service: { Service: 'web', Meta },
      Check: { Name: 'web', ServiceID: 'web', Status },
    });

  beforeAll(async () => {
    [old, present] = await Promise.all([
      startCluster({ consul, servers: 1 }),
      startCluster({ servers: 1, hasGateway: false, settings: { extended_meta_keys: true } }),
    ]);
  });
  afterAll(() => Promise.all([old?.stop(), present?.stop()]));

  test("a gateway passes on Consul's refusal, and recommends no setting", async () => {
    const { output } = await present.cli(old.firstGateway, [
      'services',
      'register',
      '-name=web',
      '-meta=a.b=c',
    ]);
    expect(output).toContain(
      "Invalid Service Meta: Couldn't load metadata pair ('a.b', 'c'): Key contains invalid characters",
    );
    expect(output).not.toContain('extended_meta_keys');
  });

  test.each([
    'Meta["a.b/c:d"] == "x"',
    'Meta[`a.b/c:d`] == "x"',
    '"a.b/c:d" in Meta',
    '"a.b/c:d" not in Meta',
    'Meta contains "a.b/c:d"',
    'Meta.a.b == "x"',
    'Meta.a/b == "x"',
    '"/Meta/a.b" == "x"',
    '"/Meta/a" == "x"',
  ])('the filter %s is as valid as in Consul', async (filter) => {
    const statusIn = async (cluster) =>
      (
        await cluster.fetch(
          cluster.servers[0],
          `catalog/node-services/server1?filter=${encodeURIComponent(filter)}`,
        )
      ).status;
    expect(await statusIn(present)).toBe(await statusIn(old));
  });

  test('the mirror keeps a copy without the keys current, and reports them', async () => {
    await register(present, { team: 'shop' });
    const importer = startProcess({
      name: 'import',
      args: [AGENT_PROGRAM, 'import', '-apply', '-mirror', old.servers[0].url],
      env: { CONSUL_HTTP_ADDR: present.servers[0].url },
    });
    onTestFinished(() => importer.stop('SIGKILL'));
    const copy = async () => {
      const [entry] = await old.call(old.servers[0], 'health/service/web');
      return [entry?.Service.Meta, entry?.Checks[0]?.Status];
    };
    await expect.poll(copy).toEqual([{ team: 'shop' }, 'passing']);
    await register(present, { team: 'shop', 'a.b': 'c' }, 'critical');
    await expect.poll(copy).toEqual([{ team: 'shop' }, 'critical']);
    const report = 'Copied without Meta keys that Consul cannot store: service web: a.b';
    await expect.poll(() => importer.output()).toContain(report);
    await expect
      .poll(async () => (await present.cli(present.servers[0], ['doctor'])).output)
      .toContain(report);
    const [original] = await present.call(present.servers[0], 'catalog/service/web');
    expect(original.ServiceMeta).toEqual({ team: 'shop', 'a.b': 'c' });
  });
});
