import { describe, expect, test } from 'vitest';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { ApiError } from '../api.ts';
import { showPage } from '../testing/show-page.tsx';
import { NodePage } from './node.tsx';
import { Nodes } from './nodes.tsx';
import { Overview } from './overview.tsx';
import { Service } from './service.tsx';
import { Services } from './services.tsx';

/** Relative to the simulated clock that pages use in tests. */
const minutesAgo = (minutes: number) =>
  new Date(simulatedEnv(1).clock.nowMs() - minutes * 60_000).toISOString();

describe('services', () => {
  const summary = (Name: string, InstancesCritical = 0, more = {}) => ({
    Name,
    Tags: ['v1', '<b>'],
    Nodes: ['n1'],
    InstanceCount: 4,
    ChecksPassing: 2,
    ChecksCritical: InstancesCritical,
    InstanceStates: { critical: InstancesCritical, passing: 4 - InstancesCritical },
    ...more,
  });

  test('are listed worst first, with the failing check', async () => {
    const page = await showPage(<Services />);
    expect(page.text()).toContain('Loading');
    await page.respond('/v1/internal/ui/services', [
      summary('a/b'),
      summary('db', 1, { FailingCheck: 'alive' }),
      summary('web', 3, { FailingCheck: 'HTTP', FailingOutput: 'dial tcp 10.0.0.1:80: connect: refused' }),
    ]);
    expect(page.text()).toMatch(/degraded web 1\/4 refused v1 <b> .*db 3\/4 alive .*passing a\/b 4\/4 v1/);
    expect(page.links()).toEqual(['/ui/dc1/services/web', '/ui/dc1/services/db', '/ui/dc1/services/a%2Fb']);
  });

  test.each([
    ['Consul', {}],
    ['0.3.0', { InstancesCritical: 2, InstancesWarning: 0 }],
  ])('get their states from the checks if the servers run %s', async (_, counts) => {
    const page = await showPage(<Services />);
    const db = { Name: 'db', InstanceCount: 3, ChecksPassing: 1, ChecksCritical: 2, ...counts };
    await page.respond('/v1/internal/ui/services', [db]);
    expect(page.text()).toContain('Loading');
    const Checks = [
      { CheckID: 'serfHealth', Status: 'passing' },
      { CheckID: '_service_maintenance:db-1', ServiceID: 'db-1', Status: 'critical' },
      { CheckID: 'up', ServiceID: 'db-2', Status: 'critical', Output: 'disk full' },
    ];
    const instances = [1, 2, 3].map((n) => ({ ID: `db-${n}`, Service: 'db' }));
    await page.respond('/v1/internal/ui/nodes', [{ Node: 'n1', Services: instances, Checks }]);
    expect(page.text()).toMatch(/degraded db 1\/3 disk full 1 in maintenance/);
  });

  test('show their last change if it is in the history', async () => {
    const page = await showPage(<Services />);
    await page.respond('/v1/internal/ui/services', [summary('web'), summary('db', 0, { Nodes: ['n2'] })]);
    expect(page.text()).not.toContain('Changed');
    await page.respond('/v1/history', [
      { Time: minutesAgo(3), Node: 'n2', CheckID: 'serfHealth' },
      { Time: minutesAgo(18), Node: 'n1', Service: 'web', CheckID: 'c' },
      { Time: minutesAgo(30), Node: 'n1', Service: 'web', CheckID: 'c' },
    ]);
    expect(page.text()).toMatch(/db 4\/4 v1 <b> 3 min .*web 4\/4 v1 <b> 18 min/);
  });

  test('include their sidecars', async () => {
    const page = await showPage(<Services />);
    const sidecar = { Kind: 'connect-proxy', ProxyFor: 'web', FailingOutput: 'not listening' };
    await page.respond('/v1/internal/ui/services', [summary('web'), summary('web-proxy', 1, sidecar)]);
    expect(page.text()).toMatch(/All 1 Down 0 Degraded 1 .*degraded web 3\/4 not listening/);
  });

  test('are filtered by words, by status and by a tag', async () => {
    const page = await showPage(<Services />);
    await page.respond('/v1/internal/ui/services', [summary('web', 1), summary('db', 0, { Tags: ['v2'] })]);
    await page.type('input', 'name:DB');
    expect([page.links(), page.text()]).toEqual([
      ['/ui/dc1/services/db'],
      expect.stringContaining('1 of 2 services'),
    ]);
    await page.press('Degraded 1');
    expect(page.text()).toContain('Nothing matches');
    await page.press('Clear the filter');
    expect(page.links()).toHaveLength(2);
    await page.press('v2');
    expect(page.links()).toEqual(['/ui/dc1/services/db']);
  });

  test('long lists render only rows near the viewport', async () => {
    const page = await showPage(<Services />);
    await page.respond(
      '/v1/internal/ui/services',
      Array.from({ length: 3000 }, (_, i) => summary(`s${i}`)),
    );
    expect(page.links().length).toBeLessThan(200);
    expect(page.find('table').getAttribute('aria-rowcount')).toBe('3001');
  });

  test('an empty list shows the command that registers a service', async () => {
    const page = await showPage(<Services />);
    await page.respond('/v1/internal/ui/services', []);
    expect(page.text()).toContain(`curl -X PUT --data '{"ID":"web-1","Name":"web"`);
    expect(page.text()).toContain('http://h:1/v1/agent/service/register');
  });
});

test('overview: services without a healthy instance come first, and are never hidden', async () => {
  const page = await showPage(<Overview />);
  const named = (prefix, states) => Array.from({ length: 14 }, (_, n) => [`${prefix}${n}`, states]);
  const services = [
    ...named('api', { passing: 22, critical: 2 }),
    ['slow', { warning: 1, critical: 23 }],
    ...named('payments', { critical: 24 }),
  ];
  await page.respond(
    '/v1/internal/ui/services',
    services.map(([Name, InstanceStates]) => ({ Name, InstanceCount: 24, InstanceStates })),
  );
  await page.respond(
    '/v1/health/state/critical',
    services.map(([name]) => ({
      Node: 'n',
      CheckID: name,
      ServiceID: name,
      ServiceName: name,
      Status: 'critical',
    })),
  );
  await page.respond('/v1/health/state/warning', []);
  const shown = (selector) =>
    page.attributes(`${selector} .service`, 'href').map((link) => /(\w+?)\d*$/.exec(link)[1]);
  const down = Array(14).fill('payments');
  expect(shown('.failing')).toEqual([...down, 'slow', ...Array(9).fill('api')]);
  expect(page.attributes('.failing .down', 'href')).toHaveLength(14);
  expect(shown('.causes')).toEqual(down);
  await page.press('Show 6 more of 15');
  expect(shown('.causes')).toEqual([...down, ...Array(6).fill('api')]);
});

test('overview: groups failures by cause, largest impact first, with check output', async () => {
  const page = await showPage(<Overview />);
  const check = (node: string, service: string, output: string) => ({
    Node: node,
    CheckID: service === '' ? 'serfHealth' : `${service}-alive`,
    Name: service === '' ? 'Serf Health Status' : 'alive',
    ServiceID: service === '' ? '' : `${service}-1`,
    ServiceName: service,
    Status: 'critical',
    Output: output,
  });
  const service = (Name: string, Nodes: string[], InstancesCritical: number) => ({
    Name,
    Nodes,
    InstanceCount: Nodes.length,
    ChecksPassing: Nodes.length - InstancesCritical,
    ChecksCritical: InstancesCritical,
    InstanceStates: { critical: InstancesCritical, passing: Nodes.length - InstancesCritical },
  });
  await page.respond('/v1/internal/ui/services', [
    service('web', ['n1', 'n2'], 1),
    service('db', ['n1'], 1),
    service('cache', ['n1'], 1),
    service('payments', ['n2', 'n3', 'n4'], 2),
    service('ledger', ['n2', 'n3'], 1),
    service('mail', ['n2'], 1),
    service('fine', ['n2'], 0),
  ]);
  await page.respond('/v1/operator/raft/configuration', {
    Servers: [{ Node: 's1' }, { Node: 's2', Leader: true }],
  });
  await page.respond('/v1/operator/autopilot/health', { FailureTolerance: 1 });
  await page.respond('/v1/health/state/critical', [
    check('n1', '', 'Agent not live or unreachable'),
    check('n1', 'web', 'connection refused'),
    check('n3', 'payments', 'connection to postgres refused\nat line 3'),
    check('n3', 'ledger', 'connection to postgres refused'),
    check('n2', 'mail', ''),
  ]);
  await page.respond('/v1/health/state/warning', [{ ...check('n2', 'fine', 'slow'), Status: 'warning' }]);
  expect(page.text()).toContain(
    '2 servers · leader s2 · failure tolerance 1 3 services down 3 services degraded 6 instances critical',
  );
  expect(page.text()).toMatch(
    /n1 is down .*3 instances cache down, 0 of 1 healthy db down, 0 of 1 healthy web 1 of 2 healthy .*alive 1 instance mail down, 0 of 1 healthy .*postgres refused .*2 instances payments 1 of 3 healthy ledger 1 of 2 healthy ! warning slow 1 instance fine/,
  );
  await page.respond('/v1/history', [
    { Time: minutesAgo(3), Node: 'n3', Service: 'payments', CheckID: 'payments-alive' },
    { Time: minutesAgo(18), Node: 'n3', Service: 'ledger', CheckID: 'ledger-alive' },
  ]);
  expect(page.text()).toMatch(/at line 3 since [\d: APM]+\( 18 min \)/);
  expect(page.text()).toMatch(/alive since before [\d: APM]+/);
  const registered = [
    {
      Time: minutesAgo(9),
      Kind: 'service',
      Action: 'created',
      Node: 'n2',
      ServiceID: 'mail-1',
      Service: 'mail',
    },
  ];
  await page.respond('/v1/history', registered);
  expect(page.text()).toMatch(/alive since [\d: APM]+\( 9 min \)/);
  // The history is fetched again, up to the time of the failure.
  await page.respond('/v1/history', registered);
  expect(page.text()).toMatch(/Preceding changes .*mail-1 registered on n2/);
  const changed = (Key: string, Count?: number) => ({
    Time: minutesAgo(9),
    Kind: 'key',
    Action: 'changed',
    Key,
    Count,
  });
  const busy = Array.from({ length: 20 }, (_, i) => [changed('lock'), changed('lock', 30 + i)]).flat();
  await page.respond('/v1/history', [...busy, changed('limits'), changed('limits'), ...registered]);
  expect(page.text()).toMatch(/All changes [\d:]+ limits changed [\d:]+ mail-1 registered/);
  // The list stays while it is fetched for a later failure.
  await page.respond('/v1/history', [{ ...registered[0], Time: minutesAgo(1) }]);
  expect(page.text()).toContain('Preceding changes');
  expect(page.text()).not.toContain('will lose quorum');
  await page.respond('/v1/operator/autopilot/health', { FailureTolerance: 0 });
  expect(page.text()).toContain('another server failure will lose quorum');
  const pool = (isSuspect: boolean) => [
    { node: 'n2', isSuspect },
    { node: 'n1', isSuspect: true },
    { node: 'n3' },
  ];
  await page.respond('/v1/internal/proconsul/pool', pool(true));
  expect(page.text()).toMatch(/warning n2 is not responding: 5 services .*n1 is down/);
  await page.respond('/v1/health/state/critical', []);
  await page.respond('/v1/health/state/warning', []);
  expect(page.text()).toMatch(/n2 is not responding: 5 services .*n1 is not responding: 3 services/);
  await page.respond('/v1/internal/proconsul/pool', []);
  expect(page.text()).not.toContain('No check is critical.');
  await page.respond('/v1/internal/ui/services', [service('web', ['n1'], 0)]);
  expect(page.text()).toContain('No check is critical.');
  await page.respond('/v1/health/state/critical', [], { isPartial: true });
  expect(page.text()).toContain('No visible problems.');
});

describe('failed requests', () => {
  test('the last result stays visible', async () => {
    const page = await showPage(<Nodes />);
    await page.respond('/v1/internal/ui/nodes', [{ Node: 'n1', Address: '10.0.0.1' }]);
    await page.fail('/v1/internal/ui/nodes', new ApiError(500, 'No cluster leader'));
    expect(page.text()).toContain('n1');
    await page.fail('/v1/internal/ui/nodes', new ApiError(500, 'out of memory'));
    expect(page.text()).toContain('out of memory');
    expect(page.text()).toContain('n1');
  });

  test('a permission error hides the last result and offers the token dialog', async () => {
    const page = await showPage(<Nodes />);
    await page.respond('/v1/internal/ui/nodes', [{ Node: 'n1', Address: '10.0.0.1' }]);
    await page.fail('/v1/internal/ui/nodes', new ApiError(403, 'Permission denied'));
    expect(page.text()).not.toContain('10.0.0.1');
    await page.press('Sign in');
    expect(page.journal).toEqual(['token']);
  });
});

test('service: lists failing instances first and collapses passing checks', async () => {
  const page = await showPage(<Service parts={['web']} />);
  await page.respond('/v1/health/service/web', [
    {
      Node: { Node: 'n1', Address: '10.0.0.1' },
      Service: { ID: 'web-1', Service: 'web', Port: 80, Tags: ['v1'], Meta: { team: 'x' } },
      Checks: [
        {
          CheckID: 'c',
          Name: 'HTTP',
          ServiceID: 'web-1',
          Status: 'critical',
          Output: '<script>boom</script>',
        },
        { CheckID: 'd', Name: 'TCP', ServiceID: 'web-1', Status: 'passing', Output: 'connected' },
      ],
    },
    {
      Node: { Node: 'n0', Address: '10.0.0.0' },
      Service: { ID: 'web-0', Service: 'web', Port: 80 },
      Checks: [],
    },
  ]);
  expect(page.text()).toMatch(
    /1\/2 healthy, on 2 nodes 1 without a check .*critical n1 web-1 10\.0\.0\.1:80 v1 1 passing check HTTP critical <script>boom<\/script> no check n0/,
  );
  expect(page.links()).toContain('/ui/dc1/nodes/n1');
  await page.press('1 passing check');
  expect(page.text()).toMatch(/boom.*TCP connected team x/);
  await page.respond('/v1/health/connect/web', [
    {
      Node: { Node: 'n0', Address: '10.0.0.0' },
      Service: {
        Kind: 'connect-proxy',
        ID: 'proxy',
        Service: 'web-proxy',
        Proxy: { DestinationServiceID: 'web-0' },
      },
      Checks: [{ CheckID: 'p', Name: 'Listening', Node: 'n0', ServiceID: 'proxy', Status: 'critical' }],
    },
  ]);
  expect(page.text()).toMatch(/0\/2 healthy.*n0 web-0 .*Listening sidecar check · critical/);
});

test('service: outputs of checks with the same name have unique labels', async () => {
  const page = await showPage(<Service parts={['web']} />);
  let count = 0;
  const instance = (Node: string, ID: string) => ({
    Node: { Node, Address: '10.0.0.1' },
    Service: { ID, Service: 'web' },
    Checks: [
      {
        Node,
        CheckID: `of-${ID}`,
        Name: 'HTTP',
        ServiceID: ID,
        Status: 'critical',
        Output: `${'x'.repeat(++count)}\nb`,
      },
    ],
  });
  const instances = [instance('n1', 'a'), instance('n1', 'b'), instance('n2', 'a')];
  await page.respond('/v1/health/service/web', instances);
  const labels = page
    .attributes('section.scroll', 'aria-label')
    .filter((label) => label?.startsWith('Output'));
  // Each appears as a cause and below its instance.
  expect(new Set(labels).size).toBe(2 * instances.length);
});

test('service: copied commands are safe from shell injection', async () => {
  const page = await showPage(<Service parts={['$(id)']} />);
  const copies = () => page.attributes('.copy', 'title');
  expect(copies()).toEqual([
    "Copy dig @h -p 8600 '$(id).service.dc1.consul' SRV",
    "Copy curl 'http://h:1/v1/health/service/%24(id)?passing&dc=dc1'",
  ]);
  const instance = { ID: 'a', Service: '$(id)', Address: '10.0.0.1\nid\u0003' };
  await page.respond('/v1/health/service/%24(id)', [{ Node: { Node: 'n1' }, Service: instance, Checks: [] }]);
  expect(copies()).toContain('Copy 10.0.0.1 id ');
});

test('nodes: marks the leader in the list and on its page', async () => {
  const node = {
    Node: 'n1',
    Address: '10.0.0.1',
    Services: [{ ID: 'consul', Service: 'consul', Port: 8300 }],
  };
  const list = await showPage(<Nodes />);
  await list.respond('/v1/internal/ui/nodes', [node, { ...node, Node: 'n2', Address: '10.0.0.2' }]);
  expect(list.text()).not.toContain('n1 leader');
  await list.respond('/v1/status/leader', '10.0.0.1:8300');
  expect(list.text()).toMatch(/n1 leader 10.* n2 10/);
  const page = await showPage(<NodePage parts={['n1']} />);
  await page.respond('/v1/internal/ui/node/n1', node);
  await page.respond('/v1/status/leader', '10.0.0.1:8300');
  expect(page.text()).toContain('leader');
  await page.respond('/v1/internal/ui/node/n1', undefined);
  expect(page.text()).toContain('No such node');
});

test('overview: maintenance keeps its author after a move, and hides no failure on its node', async () => {
  const page = await showPage(<Overview />);
  await page.respond('/v1/internal/ui/services', [
    { Name: 'db', InstanceCount: 2, InstanceStates: { critical: 1, maintenance: 1 } },
  ]);
  const moved = { Node: 'n2', CheckID: '_service_maintenance:db-1', ServiceID: 'db-1' };
  await page.respond('/v1/health/state/critical', [
    { ...moved, ServiceName: 'db', Notes: 'new disks' },
    { Node: 'n3', CheckID: '_node_maintenance', Notes: 'kernel' },
    { Node: 'n3', CheckID: 'up', ServiceID: 'db-2', ServiceName: 'db', Output: 'disk full' },
  ]);
  await page.respond('/v1/health/state/warning', []);
  const started = { ...moved, Kind: 'health', Service: 'db', To: 'critical' };
  await page.respond('/v1/history', [
    { ...started, Time: minutesAgo(1) },
    { ...started, Time: minutesAgo(7), Node: 'n1', By: 'Night shift' },
  ]);
  expect(page.text()).toMatch(/critical disk full .*db down, 0 of 2 .*Maintenance .*n3 node: kernel/);
  expect(page.text()).toMatch(/db 1 instance: new disks started by Night shift, since [\d:]+ \( 7 min \)/);
});

test('overview: maintenance that ends by itself shows its end', async () => {
  const page = await showPage(<Overview />);
  await page.respond('/v1/internal/ui/services', []);
  await page.respond('/v1/health/state/critical', [
    {
      Node: 'n3',
      CheckID: '_node_maintenance',
      Notes: 'kernel',
      Output: 'Maintenance ends at 2031-01-01T10:00:00Z',
    },
  ]);
  await page.respond('/v1/health/state/warning', []);
  expect(page.text()).toMatch(/n3 node: kernel \(until .*\d\d:\d\d ?\)/);
});

test('overview: a move keeps the onset of a failure', async () => {
  const page = await showPage(<Overview />);
  await page.respond('/v1/internal/ui/services', [
    { Name: 'db', InstanceCount: 1, InstanceStates: { critical: 1 } },
  ]);
  const check = { Node: 'n2', CheckID: 'up', ServiceID: 'db-1' };
  await page.respond('/v1/health/state/critical', [{ ...check, ServiceName: 'db', Output: 'disk full' }]);
  await page.respond('/v1/health/state/warning', []);
  await page.respond('/v1/history', [
    {
      Time: minutesAgo(1),
      Kind: 'service',
      Service: 'db',
      ServiceID: 'db-1',
      Node: 'n2',
      From: 'n1',
      To: 'n2',
    },
    { ...check, Time: minutesAgo(7), Kind: 'health', Service: 'db', Node: 'n1', To: 'critical' },
  ]);
  expect(page.text()).toMatch(/disk full since [\d:]+ \( 7 min \)/);
  // The history does not have the next move yet.
  await page.respond('/v1/health/state/critical', [
    { ...check, Node: 'n3', ServiceName: 'db', Output: 'disk full' },
  ]);
  expect(page.text()).toMatch(/disk full since [\d:]+ \( 7 min \)/);
});

test('service: an instance that is no proxy is listed although its Proxy is filled in', async () => {
  const page = await showPage(<Service parts={['web']} />);
  const parent = { ID: 'web-0', Service: 'web', Proxy: { DestinationServiceID: 'web-0' } };
  await page.respond('/v1/health/service/web', [{ Node: { Node: 'n1' }, Service: parent, Checks: [] }]);
  expect(page.text()).toContain('web-0');
});
