import { describe, expect, it } from 'vitest';
import { noClusterLeader } from '../../../shared/errors.ts';
import { BLANK_CHECK, type HealthCheck, NO_INDEXES, type Service } from '../../../shared/model/catalog.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { FakeBackend } from '../testing/fake-backend.ts';
import { aliasResult } from './alias.ts';
import { watchRemoteAlias } from './alias-watch.ts';
import type { CheckResult } from './types.ts';

function check(id: string, status: string, serviceId = 'web', output = ''): HealthCheck {
  return {
    ...BLANK_CHECK,
    ...NO_INDEXES,
    Node: 'n1',
    CheckID: id,
    Name: `name of ${id}`,
    Status: status,
    Output: output,
    ServiceID: serviceId,
    ServiceName: serviceId,
    Type: 'ttl',
  };
}

const target = { node: 'n1', serviceId: 'web', ownCheckId: 'own' };

describe('an alias check', () => {
  const cases: readonly [string, HealthCheck[], boolean, CheckResult][] = [
    ['no checks', [], true, { status: 'passing', output: 'No checks found.' }],
    ['no service', [], false, { status: 'critical', output: 'Service web could not be found on node n1' }],
    ['all pass', [check('a', 'passing')], true, { status: 'passing', output: 'All checks passing.' }],
    [
      'one warns',
      [check('a', 'warning', 'web', 'hm'), check('b', 'passing')],
      true,
      { status: 'warning', output: 'Aliased check "name of a" failing: hm' },
    ],
    [
      'one is critical',
      [check('a', 'warning'), check('b', 'critical'), check('c', 'passing')],
      true,
      { status: 'critical', output: 'Aliased check "name of b" failing: ' },
    ],
    [
      'one has a former spelling of the ID',
      [check('a', 'critical', 'WEB')],
      true,
      { status: 'critical', output: 'Aliased check "name of a" failing: ' },
    ],
    [
      'another service does not count',
      [check('a', 'critical', 'db')],
      true,
      { status: 'passing', output: 'No checks found.' },
    ],
    [
      'a check of the node counts',
      [check('a', 'critical', '')],
      true,
      { status: 'critical', output: 'Aliased check "name of a" failing: ' },
    ],
    [
      'the alias check itself is ignored',
      [check('own', 'critical', '')],
      true,
      { status: 'passing', output: 'No checks found.' },
    ],
  ];
  it.each(cases)('%s', (_name, checks, exists, expected) => {
    expect(aliasResult(target, checks, exists)).toEqual(expected);
  });

  it('of a node considers only node checks', () => {
    const node = { ...target, serviceId: '' };
    expect(aliasResult(node, [check('a', 'critical'), check('b', 'passing', '')], false).status).toBe(
      'passing',
    );
  });
});

describe('an alias of another node', () => {
  it('tracks the catalog, reports errors from the second failure, and recovers', async () => {
    const env = simulatedEnv(1);
    const backend = new FakeBackend();
    const results: string[] = [];
    backend.services.set('web', { ID: 'web' } as Service);
    backend.node = { ID: 'x' } as FakeBackend['node'];
    backend.failure = noClusterLeader();
    const stop = watchRemoteAlias({ env, backend, target, datacenter: 'dc1', token: () => '' }, (result) => {
      results.push(`${result.status} ${result.output}`);
      if (result.status === 'passing') stop();
    });
    await env.clock.advanceAsync(500);
    expect(results).toEqual([]);
    await env.clock.advanceAsync(1_000);
    expect(results).toEqual(['critical Failure checking aliased node or service: No cluster leader']);
    backend.failure = undefined;
    await env.clock.advanceAsync(10_000);
    expect(results.at(-1)).toBe('passing No checks found.');
    const { reads } = backend;
    await env.clock.advanceAsync(600_000);
    expect(backend.reads).toBe(reads);
  });
});
