import { expect, test } from 'vitest';
import {
  catalogRegister,
  floatingRegister,
  healthNodeChecks,
  sessionCreate,
  sessionDestroy,
} from '../../../rpc/endpoints.ts';
import { HTTP_ADDRESS_TAG } from '../../../rpc/server-members.ts';
import { clientTags, FakeLan, fakeMember } from '../../testing/fake-gossip.ts';
import { Harness } from '../../testing/harness.ts';
import { fakeLeaderContext } from '../../testing/leader-context.ts';
import { floatingCheck, floatingPart, registration, service, sessionArgs } from '../../testing/samples.ts';
import { Balancer } from './balancer.ts';
import { Failover } from './failover.ts';
import { Homecomings } from './homecomings.ts';
import { HostView } from './host-view.ts';
import { LinkFindings } from './link-findings.ts';

const ADDRESSES = { home: '192.0.2.1', away: '192.0.2.2' };

/** A service with a check of a unit on the machine `home`, assigned to `node`. */
function clusterWith(node: string, level: number) {
  const harness = new Harness();
  const { tables } = harness.store;
  tables.protocol.set('level', level);
  for (const [name, Address] of Object.entries(ADDRESSES))
    harness.write(catalogRegister, { ...registration(name), Address });
  const check = { ...floatingCheck('unit', 'web', 'passing'), definition: { OSService: 'web' } };
  harness.write(floatingRegister, {
    node: { ...registration(node), Address: ADDRESSES[node] },
    parts: [floatingPart({ ...service('web', 'web'), Address: ADDRESSES.home }, [check])],
    replaceChecks: true,
  });
  const members = Object.entries(ADDRESSES).map(([name, address]) => ({
    ...fakeMember(name, { ...clientTags(''), [HTTP_ADDRESS_TAG]: `${address}:8500` }),
    address,
  }));
  const context = fakeLeaderContext({
    tables: () => tables,
    lan: { ...new FakeLan().pool('n1'), members: () => members },
    state: { read: (...args) => harness.value(...args), write: async (...args) => harness.write(...args) },
  });
  const findings = new LinkFindings();
  const hosts = new HostView(context, findings);
  const parts = { context, findings, hosts, mailboxes: { isResponsive: () => true } };
  /** The destinations that the leader tries within a minute. */
  const tried = (): string[] => {
    const nodes = new Set<string>();
    const mover = {
      isMoving: () => false,
      awaitsRemoval: () => false,
      move: async (_, to: string[]) => to.map((each) => nodes.add(each)).length > 0,
    };
    let nowMs = 0;
    const timed = { ...parts, context: { ...context, env: { clock: { monotonicMs: () => nowMs } } } };
    const tasks = [new Homecomings(timed, mover), new Balancer(timed, mover)];
    hosts.invalidate();
    for (; nowMs < 60_000; nowMs += 1000) for (const task of tasks) task.tick();
    return [...nodes];
  };
  return { context, harness, hosts, members, parts, tables, tried };
}

test('a service stays away from its machine while a session depends on its check', () => {
  const { harness, tried } = clusterWith('away', 9);
  const id = harness.write(sessionCreate, sessionArgs('away', { NodeChecks: ['unit'] }));
  expect(tried()).toEqual([]);
  harness.write(sessionDestroy, { id });
  expect(tried()).toEqual(['home']);
});

test('later passes find a service that was tied before, and one that has been tied since', () => {
  const { harness, parts } = clusterWith('away', 9);
  const visited: string[] = [];
  const homecomings = new Homecomings(parts, { isMoving: (id: string) => visited.push(id) > 0 });
  const register = (definition: object) =>
    harness.write(floatingRegister, {
      node: { ...registration('away'), Address: ADDRESSES.away },
      parts: [
        floatingPart({ ...service('db', 'db'), Address: ADDRESSES.home }, [
          { ...floatingCheck('db', 'db', 'passing'), definition },
        ]),
      ],
      replaceChecks: true,
    });
  register({ TTL: 1e9 });
  for (let n = 0; n < 3; n++) homecomings.tick();
  expect(visited.splice(0)).toEqual(['web', 'web', 'web']);
  register({ OSService: 'db' });
  for (let n = 0; n < 2; n++) homecomings.tick();
  expect(visited).toEqual(['web', 'db', 'web', 'db']);
});

test('a drain moves it to its machine despite the session', () => {
  const { harness, hosts, tried } = clusterWith('away', 9);
  harness.write(sessionCreate, sessionArgs('away', { NodeChecks: ['unit'] }));
  hosts.markDraining('away', 60_000);
  expect(tried()).toEqual(['home']);
});

test('a service moves to its machine even if that is a server', () => {
  const { members, tried } = clusterWith('away', 9);
  // Balance alone never moves a service from a client agent to a server.
  members[0].tags.role = 'consul';
  expect(tried()).toEqual(['home']);
});

test("the check is critical after its machine's agent fails", async () => {
  const { context, harness, members } = clusterWith('home', 9);
  members[0].status = 'failed';
  expect(await new Failover(context, () => undefined).clear('home')).toBe('clear');
  expect(harness.value(healthNodeChecks, { node: 'away', filter: '' })).toMatchObject([
    { Status: 'critical' },
  ]);
});
