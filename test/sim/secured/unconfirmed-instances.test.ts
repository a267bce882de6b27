/** The leader's treatment of Kubernetes instances that no syncer confirms. */

import { expect, test } from 'vitest';
import { lockValue } from '../../../shared/health/syncer-lock.ts';
import { Site } from '../identity/site.ts';

const MINUTE_MS = 60_000;

test('a passing instance becomes warning after ten minutes without a confirmation, not counting an outage', () =>
  new Site(1).run(async (site) => {
    const { servers, clients } = await site.deploy('', false, 1);
    const [server] = servers;
    site.kill(...clients);
    const register = (ID: string, cluster: string, Status = 'passing', Type = 'kubernetes-readiness') =>
      site.json(server, 'catalog/register', {
        Node: 'k8s',
        Address: '127.0.0.1',
        Service: {
          ID,
          Service: 'web',
          Meta: cluster ? { 'proconsul-owner': `source:kubernetes/${cluster}` } : {},
        },
        Check: { CheckID: ID, Name: ID, ServiceID: ID, Status, Type },
      });
    const hold = async (cluster: string, value: unknown) => {
      const { ID } = await site.json(server, 'session/create', { NodeChecks: [] });
      await site.json(server, `kv/proconsul/sync/kubernetes/${cluster}?acquire=${ID}`, value);
    };
    await register('abandoned', 'gone');
    await register('unready', 'gone', 'critical');
    await register('other-check', 'gone', 'passing', 'http');
    await register('of-consul-k8s', '');
    await register('of-old-syncer', 'old');
    await register('stable', 'narrowed');
    await register('refused', 'narrowed');
    await register('relieved', 'late');
    await hold('old', 'host');
    await hold('narrowed', JSON.parse(lockValue('host', { IDs: ['refused'] })));
    const warnings = () => site.json(server, 'health/state/warning');

    await site.sleep(MINUTE_MS);
    site.kill(server);
    await site.sleep(3 * MINUTE_MS);
    await site.start(server);
    await site.sleep(9.5 * MINUTE_MS);
    expect(await warnings()).toEqual([]);
    await hold('late', 'host');
    await site.sleep(MINUTE_MS);
    const marked = await warnings();
    expect(marked).toMatchObject(
      ['abandoned', 'refused'].map((CheckID) => ({
        CheckID,
        Type: 'kubernetes-readiness',
        Output: expect.stringMatching(/no syncer has confirmed it since \d{4}-/),
      })),
    );
    expect(await site.json(server, 'health/state/critical?filter=Node==k8s')).toMatchObject([
      { CheckID: 'unready' },
    ]);
    // Later steps wake no watcher.
    await site.sleep(MINUTE_MS);
    expect(await warnings()).toEqual(marked);
  }));
