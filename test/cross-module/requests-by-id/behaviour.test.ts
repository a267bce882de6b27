import { expect, test } from 'vitest';
import { REQUESTS, resultLine, runCase } from './run-case.ts';

const FAILURES = ['refusing', 'silent', 'ejected', 'slow', 'dead', 'left', 'hidden', 'unlisted'];

/** The holder's possible states for each kind of instance. */
const HOLDERS = {
  none: ['usable', 'dead'],
  local: ['usable', ...FAILURES],
  floating: ['usable', 'lagging', ...FAILURES.filter((state) => state !== 'left')],
  nomad: ['usable', 'ejected', 'dead'],
  external: ['usable'],
  'two local': ['usable', 'refusing', 'silent', 'ejected', 'dead', 'hidden'],
  'local and floating': ['usable', 'silent', 'ejected', 'dead'],
  'floating and local': ['ejected'],
  'other case': ['ejected'],
};

function* situations(backend) {
  for (const [instance, holders] of Object.entries(HOLDERS)) {
    if (backend === 'consul' && instance.includes('floating')) continue;
    for (const holder of holders) {
      yield { instance, holder, servers: 'up' };
      if (instance === 'nomad' || instance === 'external') continue;
      if (holder === 'dead' && backend === 'proconsul') yield { instance, holder, servers: 'write limit' };
      if (instance !== 'local' && instance !== 'floating' && instance !== 'none') continue;
      if (holder === 'usable' || holder === 'ejected')
        for (const servers of ['no leader', 'down']) yield { instance, holder, servers };
      if (instance !== 'none' && (holder === 'usable' || holder === 'refusing'))
        yield { instance, holder, servers: 'up', isCached: true };
    }
  }
}

// `docs/gateway/virtual-agent.md` summarizes these tables. Update them with `-u`, and review every changed line.
test.each(['proconsul', 'hidden-pool', 'consul'])(
  'requests by ID: %s',
  { tags: ['long'] },
  async (backend) => {
    const lines = ['instance, holder, servers: response [headers] | time | upstream requests'];
    for (const request of Object.keys(REQUESTS)) {
      lines.push('', `# ${request}`);
      for (const situation of situations(backend)) {
        const { instance, holder, servers, isCached } = situation;
        const result = await runCase({ request, backend, ...situation });
        lines.push(`${instance}${isCached ? ' (cached)' : ''}, ${holder}, ${servers}: ${resultLine(result)}`);
      }
    }
    await expect(`${lines.join('\n')}\n`).toMatchFileSnapshot(`behaviour-${backend}.txt`);
  },
);

test.each([
  { backend: 'proconsul', request: 'deregister', instance: 'local' },
  { backend: 'proconsul', request: 'remove check', instance: 'two local' },
  { backend: 'hidden-pool', request: 'deregister', instance: 'floating' },
])(
  "without servers, $request ($instance, $backend) stays below the free plan's 50 subrequests",
  async (given) => {
    const { requests } = await runCase({ ...given, holder: 'usable', servers: 'down', isWorker: true });
    expect(requests.length).toBeLessThan(50);
  },
);

test.each([
  ['proconsul', 'up', 404],
  ['proconsul', 'down', 500],
  ['hidden-pool', 'up', 404],
  ['hidden-pool', 'down', 500],
])(
  'a deregistration that names an absent agent (%s, servers %s) gets %i',
  async (backend, servers, status) => {
    const given = {
      request: 'deregister',
      instance: 'local',
      holder: 'usable',
      headers: { 'X-Proconsul-Node': 'gone' },
    };
    expect(await runCase({ ...given, backend, servers })).toMatchObject({ status });
  },
);
