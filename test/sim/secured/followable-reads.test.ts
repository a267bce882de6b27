/** Checks the operation table's claim that a blocking query returns on every change to a read's response. */

import { expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { SecuredCluster } from './cluster.ts';

const ARGUMENTS: Readonly<Record<string, string>> = {
  service: 'web',
  node: 'n1',
  state: 'passing',
  key: 'app/a',
};
const VARIANTS = {
  tag: 'tag=a',
  passing: 'passing',
  'node-meta': 'node-meta=rack:1',
  recurse: 'recurse',
  keys: 'keys',
};

const TARGETS = Object.values(OPERATIONS)
  .filter(({ isFollowable }) => isFollowable)
  .flatMap(({ path, query }) => {
    const filled = path.slice('/v1/'.length).replace(/\{(\w+)\}/g, (_, name) => ARGUMENTS[name] ?? name);
    const variants = Object.entries(VARIANTS).filter(([name]) => query.includes(name));
    return ['', ...variants.map(([, pair]) => `${pair}&`)].map((pair) => `${filled}?${pair}`);
  });

test('every change to a followable read ends its blocking query', { tags: ['long'] }, () =>
  SecuredCluster.run(async (cluster) => {
    const random = new SeededRandom(1);
    const pick = <T>(items: readonly T[]) => items[Math.floor(random.next() * items.length)] as T;
    const via = 'server1';
    /** The catalog refuses some writes, such as a check of a missing instance. */
    const put = (path: string, body?: unknown) => cluster.call('PUT', path, { via, body });
    const node = () => ({ Node: pick(['n1', 'n1', 'n2']) });
    const register = (body: object) =>
      put('catalog/register', { ...node(), Address: '192.0.2.1', SkipNodeUpdate: true, ...body });
    const check = (ServiceID: string) => ({
      Name: `c${ServiceID}`,
      ServiceID,
      Status: pick(['passing', 'critical']),
    });
    const service = () => ({
      ID: pick(['1', '2']),
      Service: pick(['web', 'web', 'db']),
      Tags: [pick(['a', 'b'])],
      Connect: { Native: pick([true, true, false]) },
    });
    const lock = async () => {
      const { ID } = await cluster.ok<{ ID: string }>('PUT', 'session/create', {
        via,
        body: { LockDelay: '1ms' },
      });
      await put(`kv/app/a?acquire=${ID}`);
      await compare();
      await put(`session/destroy/${ID}`);
    };
    const writes = [
      () => register({ Service: service() }),
      () => register({ Service: service() }),
      () => register({ Check: check(pick(['1', '2'])) }),
      () => register({ Check: check(pick(['1', ''])) }),
      () => register({ SkipNodeUpdate: false, NodeMeta: { rack: pick(['1', '2']) } }),
      () =>
        put('catalog/deregister', {
          ...node(),
          ...pick([{ ServiceID: '1' }, { CheckID: 'c1' }, { CheckID: 'c' }, {}]),
        }),
      () => put(`kv/app/${pick(['a', 'ab'])}`, random.next()),
      () => cluster.call('DELETE', `kv/app/${pick(['a', 'ab', '?recurse'])}`, { via }),
      () => {
        const Listeners = [{ Port: 80, Services: [{ Name: pick(['web', 'web', 'other']) }] }];
        return put('config', { Kind: 'ingress-gateway', Name: pick(['db', 'web']), Listeners });
      },
      lock,
    ];

    const followed = new Map<string, string>();
    const changed = new Set<string>();
    const follow = async (target: string): Promise<never> => {
      for (let index = '0'; ;) {
        const { headers, text } = await cluster.call('GET', `${target}index=${index}&wait=10m`, { via });
        if (followed.has(target) && followed.get(target) !== text) changed.add(target);
        followed.set(target, text);
        index = headerOf(headers, 'x-consul-index') ?? '';
      }
    };
    const compare = async () => {
      await cluster.sleep(30);
      for (const target of TARGETS)
        expect(followed.get(target), target).toBe((await cluster.call('GET', target, { via })).text);
    };
    await cluster.sleep(5000);
    for (const target of TARGETS) void follow(target);
    await compare();
    await put('catalog/register', {
      Node: 'n1',
      Address: '192.0.2.1',
      NodeMeta: { rack: '1' },
      Service: { ID: '1', Service: 'web', Tags: ['a'], Connect: { Native: true } },
      Check: { Name: 'c1', ServiceID: '1', Status: 'passing' },
    });
    for (let step = 0; step < 120; step++) {
      await pick(writes)();
      await compare();
    }
    expect(TARGETS.length).toBeGreaterThan(20);
    expect(TARGETS.filter((target) => !changed.has(target))).toEqual([]);
  }),
);
