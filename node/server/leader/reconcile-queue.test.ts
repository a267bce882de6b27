import { expect, test } from 'vitest';
import { sleep } from '../../../shared/env.ts';
import { catalogDeregister, catalogRegister } from '../../rpc/endpoints.ts';
import { clientTags, FakeLan, fakeMember } from '../testing/fake-gossip.ts';
import { Harness } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { check, registration } from '../testing/samples.ts';
import { ReconcileQueue } from './reconcile-queue.ts';

const ID = '9bde2b94-6ad3-bcb1-ef2e-000000000001';

test.each([
  [[], 0],
  [['early1', 'early2'], 0],
  [['early1', 'early2'], 3000],
])(
  'a new leader that knows %j and needs %i ms per write reaps nodes only after they have had time to rejoin',
  async (known, writeMs) => {
    const [lan, harness] = [new FakeLan(), new Harness()];
    for (const name of known) lan.set(fakeMember(name, clientTags('')));
    for (const node of ['back', 'gone'])
      harness.write(catalogRegister, registration(node, { Check: check('serfHealth', 'passing') }));
    const removed = [];
    const parts = fakeLeaderContext({
      lan: lan.pool('n1'),
      tables: () => harness.store.tables,
      state: {
        read: (endpoint, args) => harness.value(endpoint, args),
        write: async (endpoint, args) => {
          await sleep(parts.env.clock, writeMs);
          if (endpoint === catalogDeregister) removed.push(args.Node);
          return harness.write(endpoint, args);
        },
      },
    });
    const nodes = () =>
      harness.store.tables.nodes
        .values()
        .map(({ key }) => key)
        .filter((key) => !known.includes(key));
    const queue = new ReconcileQueue(parts, { add: async () => {}, remove: async () => {} }, () => {});
    queue.start();
    await parts.env.clock.advanceAsync(1000);
    expect(nodes()).toEqual(['back', 'gone']);
    lan.set(fakeMember('back', clientTags(ID)));
    for (let i = 0; i < 10; i++) await parts.env.clock.advanceAsync(1000 + writeMs);
    expect([nodes(), removed]).toEqual([['back'], ['gone']]);
    queue.stop();
  },
);
