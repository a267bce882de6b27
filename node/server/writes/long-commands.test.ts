/** @module-tag long */

import { describe, expect, it } from 'vitest';
import type { RegisterRequest } from '../../../shared/model/catalog.ts';
import { runToCompletion, type Steps } from '../../lib/steps.ts';
import type { LogIndex, Term } from '../../raft/types.ts';
import {
  catalogDeregister,
  catalogRegister,
  healthServiceNodes,
  kvApply,
  kvList,
  sessionCreate,
  sessionDestroy,
  sessionList,
  txnApply,
} from '../../rpc/endpoints.ts';
import { deleteAclObject } from '../../state/acl.ts';
import { deregister, register } from '../../state/catalog/catalog-writes.ts';
import type { Change } from '../../state/change.ts';
import { invalidateSession } from '../../state/sessions/sessions.ts';
import { deleteObjects, setObjects } from '../commands/acl-commands.ts';
import { type Command, decodeCommand } from '../commands/commands.ts';
import { Harness, readHandler } from '../testing/harness.ts';
import {
  check,
  deregistration,
  healthArgs,
  kvWrite,
  registration,
  service,
  sessionArgs,
  txnKv,
  txnNode,
} from '../testing/samples.ts';

const MANY = 300;

/** Builds a deterministic state: a node with many instances and a session with many locks. */
function filled(): { harness: Harness; session: string } {
  const harness = new Harness();
  const instance = (i: number) => ({
    Service: service(`web${i}`, 'web'),
    Checks: [check(`up${i}`, 'passing', { ServiceID: `web${i}` })],
  });
  harness.write(catalogRegister, registration('other', instance(0)));
  for (let i = 0; i < MANY; i++) harness.write(catalogRegister, registration('big', instance(i)));
  harness.write(catalogRegister, registration('big', { Check: check('alive', 'passing') }));
  const session = harness.write(sessionCreate, sessionArgs('big', { NodeChecks: ['alive'] }));
  for (let i = 0; i < MANY; i++) harness.write(kvApply, kvWrite('lock', `lock/${i}`, 'v', { session }));
  return { harness, session };
}

function seen(harness: Harness) {
  return [
    harness.read(healthServiceNodes, healthArgs('web')),
    harness.read(kvList, { prefix: '' }),
    harness.read(sessionList, {}),
  ];
}

describe.each<
  [
    string,
    (harness: Harness, session: string) => unknown,
    (change: Change, session: string, command: Command) => Steps<void>,
  ]
>([
  [
    'the removal of a node with many services',
    (harness) => harness.write(catalogDeregister, deregistration('big')),
    (change) => deregister(change, { Node: 'big', ServiceID: '', CheckID: '' }),
  ],
  [
    'the removal of a session with many locks',
    (harness, id) => harness.write(sessionDestroy, { id }),
    invalidateSession,
  ],
  [
    'the failure of a check on which a session with many locks depends',
    (harness) => harness.write(catalogRegister, registration('big', { Check: check('alive', 'critical') })),
    (change, _, { request }) => register(change, request as RegisterRequest),
  ],
])('%s', (_, write, inPlace) => {
  it('is invisible until complete, and then wakes blocking queries', async () => {
    const [one, other] = [filled(), filled()];
    write(one.harness, one.session);
    const { harness } = other;
    const before = [seen(harness), (await harness.snapshot()).toString('hex')];
    const handler = readHandler(kvList);
    const { index } = harness.read(kvList, { prefix: '' });
    const waiting = harness.readCache.block(
      handler,
      { prefix: '' },
      { minIndex: index, waitMs: 60_000, needsLeader: false, signal: undefined },
    );
    const command = one.harness.log.at(-1) as Uint8Array;
    const steps = harness.machine.apply(command, one.harness.index as LogIndex, 1 as Term) as Steps<unknown>;
    let count = 0;
    while (steps.next().done !== true)
      if (count++ % 100 === 0)
        expect([seen(harness), (await harness.snapshot()).toString('hex')]).toEqual(before);
    expect(count).toBeGreaterThan(MANY / 2);
    expect((await waiting).index).toBe(one.harness.index);
    expect(seen(harness)).toEqual(seen(one.harness));
    expect((await harness.snapshot()).equals(await one.harness.snapshot())).toBe(true);
  });

  it('has the same effect as a synchronous apply', async () => {
    const [one, other] = [filled(), filled()];
    write(one.harness, one.session);
    const { env, store } = other.harness;
    const command = decodeCommand(one.harness.log.at(-1) as Uint8Array);
    store.change(one.harness.index, env.clock.nowMs(), (change) =>
      runToCompletion(inPlace(change, other.session, command)),
    );
    expect((await other.harness.snapshot()).equals(await one.harness.snapshot())).toBe(true);
  });
});

/** Above the threshold for incremental apply of touched records. */
const MANY_SHOWN = 2100;
const ID = 'aaaaaaaa-0000-0000-0000-000000000001';

/** Many services on one node, which has a check of its own, and as many tokens of one auth method. */
function crowded(): Harness {
  const harness = new Harness();
  harness.apply(setObjects('acl-auth-methods', { Name: 'jwt', Type: 'jwt', Description: '', Config: {} }));
  for (let i = 0; i < MANY_SHOWN; i++) {
    const place = { ID, Service: service(`web${i}`, 'web'), SkipNodeUpdate: i > 0 };
    harness.write(catalogRegister, registration('big', place));
    const token = { AccessorID: `a${i}`, SecretID: `s${i}`, Description: '', AuthMethod: 'jwt', Hash: '' };
    harness.apply(setObjects('acl-tokens', { ...token, Local: true, CreateTime: '' }));
  }
  harness.write(catalogRegister, registration('big', { ID, Check: check('alive', 'passing') }));
  return harness;
}

const registered = (change: Change, { request }: Command) => register(change, request as RegisterRequest);

it.each<[string, (harness: Harness) => unknown, (change: Change, command: Command) => Steps<void>]>([
  [
    'another address of a node with many services',
    (harness) => harness.write(catalogRegister, registration('big', { ID, Address: '10.9.9.9' })),
    registered,
  ],
  ['renaming it', (harness) => harness.write(catalogRegister, registration('other', { ID })), registered],
  [
    'the failure of its check',
    (harness) =>
      harness.write(catalogRegister, registration('big', { ID, Check: check('alive', 'critical') })),
    registered,
  ],
  [
    'the removal of its check',
    (harness) => harness.write(catalogDeregister, deregistration('big', { CheckID: 'alive' })),
    (change) => deregister(change, { Node: 'big', ServiceID: '', CheckID: 'alive' }),
  ],
  [
    'its removal in a transaction',
    (harness) => harness.write(txnApply, { ops: [txnNode('delete', 'big')] }),
    (change) => deregister(change, { Node: 'big', ServiceID: '', CheckID: '' }),
  ],
  [
    'the removal of an auth method with many tokens',
    (harness) => harness.apply(deleteObjects('acl-auth-methods', 'jwt')),
    (change) => deleteAclObject(change, 'acl-auth-methods', 'jwt'),
  ],
])('%s is applied incrementally, with the same effect', async (_, write, inPlace) => {
  const [one, other] = [crowded(), crowded()];
  write(one);
  const command = one.log.at(-1) as Uint8Array;
  const steps = other.machine.apply(command, one.index as LogIndex, 1 as Term) as Steps<unknown>;
  let count = 1;
  while (steps.next().done !== true) count++;
  expect(count).toBeGreaterThan(MANY_SHOWN / 64);
  const after = await one.snapshot();
  expect((await other.snapshot()).equals(after)).toBe(true);
  const third = crowded();
  third.store.change(one.index, third.env.clock.nowMs(), (change) =>
    runToCompletion(inPlace(change, decodeCommand(command))),
  );
  expect((await third.snapshot()).equals(after)).toBe(true);
});

it('a large transaction that fails is rolled back', async () => {
  const { harness } = filled();
  const before = await harness.snapshot();
  const ops = [txnKv('delete-tree', 'lock/1'), txnKv('get-tree', 'lock/'), txnKv('get', 'none')];
  expect(harness.write(txnApply, { ops })).toMatchObject({ Results: null, Errors: [{ OpIndex: 2 }] });
  expect((await harness.snapshot()).equals(before)).toBe(true);
});
