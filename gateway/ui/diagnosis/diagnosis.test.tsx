import { expect, test } from 'vitest';
import { OUTAGES_PATH } from '../../../shared/health/outages.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { describeRow } from '../history/changes.tsx';
import { readChecks, readServices } from '../model.ts';
import { Overview } from '../pages/overview.tsx';
import { responseOf, showPage } from '../testing/show-page.tsx';
import { causesOf } from './causes.ts';
import { pValue } from './exact-test.ts';
import { explainCauses } from './explain.ts';
import { findFlapping } from './flapping.ts';
import { anchorOf, NO_ANCHOR, precedingRows } from './preceding.ts';
import { describeFields, describeValues, findRuns } from './rollouts.ts';
import { selectionFragment, useSelection } from './selection.tsx';
import { byLabel, findSeparation } from './separation.ts';

const NOW_MS = simulatedEnv(1).clock.nowMs();
const ago = (seconds, fields) => ({
  Index: 10_000 - seconds,
  Time: new Date(NOW_MS - seconds * 1000).toISOString(),
  Action: 'changed',
  ...fields,
});
const web = (n) => ({ Node: 'n', Service: 'web', ServiceID: `web-${n}` });
const deploy = (seconds, n, Action = 'changed') =>
  ago(seconds, { ...web(n), Kind: 'service', Action, Detail: 'Meta' });
const write = (seconds, Key) => ago(seconds, { Kind: 'key', Key });
const health = (seconds, n, To) =>
  ago(seconds, {
    ...web(n),
    Kind: 'health',
    CheckID: `up-${n}`,
    From: To === 'passing' ? 'critical' : 'passing',
    To,
    Detail: 'slow',
  });
const flaps = (count) =>
  Array.from({ length: count }, (_, at) =>
    health(150 - 20 * at, 2, at % 2 ? 'passing' : 'critical'),
  ).reverse();

test('the exact test agrees with Fisher’s tea-tasting experiment', () => {
  const cups = (failingInside) => ({ all: 8, failing: 4, inside: 4, failingInside });
  expect(70 * pValue([cups(3)])).toBeCloseTo(17);
  expect(70 ** 2 * pValue([cups(4), cups(3)])).toBeCloseTo(33);
});

test('a flapping instance is marked, and counted, but the causes are the same in both of its states', async () => {
  const page = await showPage(<Overview />);
  await page.respond(OUTAGES_PATH, []);
  const check = (n, Output) => ({
    ...web(n),
    ServiceName: 'web',
    CheckID: `up-${n}`,
    Status: 'critical',
    Output,
  });
  const views = [];
  for (const count of [5, 6, 7]) {
    const critical = [check(1, 'disk full'), check(2, 'slow')].slice(0, 1 + (count % 2));
    const InstanceStates = { critical: critical.length, passing: 4 - critical.length };
    await page.respond('/v1/internal/ui/services', [{ Name: 'web', InstanceCount: 4, InstanceStates }]);
    await page.respond('/v1/health/state/critical', critical);
    await page.respond('/v1/health/state/warning', []);
    const history = [...flaps(count), write(200, 'later'), health(300, 1, 'critical'), write(400, 'earlier')];
    // The second response is for the watches that the onset starts.
    for (const _ of [1, 2]) await page.respond('/v1/history', history);
    views.push(page.text());
  }
  expect(views[0]).toMatch(
    /2 instances critical .*1 instance flapping .*web 2 of 4 .*disk full .*web-2 is flapping slow .*earlier/,
  );
  expect(views[0]).not.toContain('later');
  expect(views[1]).toContain('1 instance critical');
  const causes = views.map((text) => /Causes.*/.exec(text)[0].replace(/\d of 4/, ''));
  expect(causes.slice(1)).toEqual([causes[0], causes[0]]);
});

test.each([
  ['many instances', 5, 10],
  ['a service that is down', 2, 2],
])('an outage of %s that recurs is counted, and is a cause', async (_, failing, InstanceCount) => {
  const page = await showPage(<Overview />);
  const numbers = Array.from({ length: failing }, (_, n) => n);
  const InstanceStates = { critical: failing, passing: InstanceCount - failing };
  await page.respond('/v1/internal/ui/services', [{ Name: 'web', InstanceCount, InstanceStates }]);
  await page.respond(
    '/v1/health/state/critical',
    numbers.map((n) => ({
      ...web(n),
      ServiceName: 'web',
      CheckID: `up-${n}`,
      Status: 'critical',
      Output: 'slow',
    })),
  );
  await page.respond('/v1/health/state/warning', []);
  const history = flaps(5).flatMap((entry) =>
    numbers.map((n) => ({ ...entry, ...web(n), CheckID: `up-${n}` })),
  );
  for (const _ of [1, 2]) await page.respond('/v1/history', history);
  expect(page.text()).toMatch(new RegExp(`${failing} instances critical .*Causes .*critical slow`));
});

test('one bulk maintenance is one row, although its ends differ by a second', async () => {
  const page = await showPage(<Overview />);
  const InstanceStates = { maintenance: 3 };
  await page.respond('/v1/internal/ui/services', [{ Name: 'web', InstanceCount: 3, InstanceStates }]);
  const checks = ['10:00:59', '10:01:00', '12:00:00'].map((time, n) => ({
    ...web(n),
    ServiceName: 'web',
    CheckID: `_service_maintenance:web-${n}`,
    Status: 'critical',
    Notes: 'move',
    MaintenanceEnd: `2040-01-01T${time}Z`,
  }));
  await page.respond('/v1/health/state/critical', checks);
  expect(page.text()).toMatch(/web 2 instances: move \(until [^)]*2040.* web 1 instance: move/);
});

test.each([
  ['two restarts', flaps(4), 0],
  ['a check that has settled', flaps(7), 180_000],
  ['a deregistered instance', [deploy(1, 2, 'deleted'), ...flaps(7)], 0],
  ['changes of the reason', flaps(7).map((entry) => ({ ...entry, From: 'critical', To: 'critical' })), 0],
])('flapping excludes %s', (_, history, laterMs) =>
  expect(findFlapping(history, NOW_MS + laterMs)).toEqual([]),
);

test('a slow rollout is one row also beyond the anchor, and a busy key comes last', () => {
  const busy = [110, 170, 230, 290, 350].map((seconds) => write(seconds, 'busy'));
  const history = [
    deploy(10, 3),
    write(50, 'later'),
    deploy(70, 2),
    deploy(130, 1),
    ...busy,
    write(900, 'limit'),
  ];
  const anchor = { ...NO_ANCHOR, untilMs: NOW_MS - 100_000 };
  const rows = precedingRows(history, { anchor, count: 6, describe: describeFields });
  expect(rows.map(({ Key, rollout }) => rollout ?? Key)).toEqual([
    'Meta changed on 3 instances',
    'limit',
    'busy',
  ]);
});

test('a service that was removed while failing remains the anchor', () => {
  const entries = [deploy(10, 1, 'deleted'), health(70, 1, 'critical')];
  expect(anchorOf([], { entries }, [{ name: 'web', outage: { Removal: {} } }]).untilMs).toBe(NOW_MS - 70_000);
});

test('a rollback is another rollout, and registrations alone are none', () => {
  const runs = findRuns([deploy(10, 1), deploy(20, 2), deploy(30, 1), deploy(40, 1, 'created')]);
  expect(runs.map(({ length }) => length)).toEqual([1, 2]);
});

test('a rollout that replaces instances has their versions of that time', async () => {
  const instance = (n, version) => ({
    Source: 'floating',
    Definition: { ID: `web-${n}`, Tags: [version, `pod${n}`] },
  });
  const item = (n, version) => ({ Name: `web-${n}`, Before: { Instance: instance(n, version) } });
  const [run] = findRuns([
    deploy(40, 3, 'created'),
    deploy(30, 1, 'deleted'),
    deploy(20, 4, 'created'),
    deploy(10, 2, 'deleted'),
  ]);
  const read = async (path, query) => {
    if (path !== '/v1/undo') return [instance(3, 'v2'), instance(4, 'v3')];
    return query['max-index'] ? [item(1, 'v1'), item(2, 'v1')] : [item(4, 'v2')];
  };
  expect(await describeValues(run, read)).toBe('tag v1 → v2 on 2 instances');
  expect(await describeValues(run, async () => [])).toBeUndefined();
});

test('a rollout counts only the changes that the history shows to the token', async () => {
  const all = [deploy(30, 1), deploy(20, 2), deploy(10, 3)];
  const value = (version) => ({ Instance: { Definition: { Meta: { version } } } });
  const items = all.map(({ Index, ServiceID }) => ({
    Index,
    Name: ServiceID,
    Before: value('1'),
    After: value('2'),
  }));
  const [run] = findRuns([all[0], all[2]]);
  expect(await describeValues(run, async () => items)).toBe('version 1 → 2 on 2 instances');
});

test('a link selects exactly its instances, whatever their names, and follows a floating one', async () => {
  const fragment = selectionFragment([
    { node: 'n1', id: 'a b&c' },
    { node: '', id: 'n2/x' },
  ]);
  const all = [
    ['n1', 'a b&c', false],
    ['n2', 'a b&c', false],
    ['n9', 'n2/x', true],
    ['n2', 'x', false],
  ];
  function Selected() {
    const isSelected = useSelection();
    return all.map((each) => isSelected(...each)).join();
  }
  expect((await showPage(<Selected />, fragment.slice(1))).text()).toBe('true,false,true,false');
});

test('a cause names every label that separates the same instances', () => {
  const all = Array.from({ length: 40 }, (_, n) => ({
    id: `web-${n}`,
    service: 'web',
    host: '',
    isHealthy: n % 4 !== 0,
    labels: [`rack=r${n % 4}`, `pdu=p${n % 4}`, `switch=s${n % 4}`, `row=${n % 2}`],
  }));
  const { true: healthy, false: failing } = Object.groupBy(all, ({ isHealthy }) => isHealthy);
  const evidence = {
    healthy: new Map([['web', healthy]]),
    healthyWith: byLabel(healthy),
    established: new Set(),
  };
  expect(findSeparation(failing, evidence)).toMatchObject({
    label: 'pdu=p0',
    equals: ['rack=r0', 'switch=s0'],
  });
});

test('tokens appear by description, below changes to services', () => {
  const token = (seconds, Action) =>
    ago(seconds, { Kind: 'acl', Key: `token/${crypto.randomUUID()}`, Action, Detail: `job ${seconds}` });
  const history = [token(1, 'created'), token(2, 'deleted'), token(3, 'created'), deploy(100, 1)];
  const subjects = (count) =>
    precedingRows(history, { anchor: NO_ANCHOR, count, describe: describeFields }).map(
      (row) => describeRow(row).subject,
    );
  expect(subjects(3)).toEqual([expect.stringContaining('web'), 'Token “job 2”', 'Token “job 1”']);
});

test('the overview names a failed rack of hosts with their own service names, and each of them once', async () => {
  const hosts = Array.from({ length: 37 }, (_, n) => ({ Name: `host-${n}`, n, isUp: n % 6 !== 2 }));
  const stateOf = (isUp) => (isUp ? 'passing' : 'critical');
  const page = await showPage(<Overview />);
  await page.respond(OUTAGES_PATH, []);
  await page.respond(
    '/v1/internal/ui/services',
    hosts.map(({ Name, isUp }) => ({ Name, InstanceCount: 1, InstanceStates: { [stateOf(isUp)]: 1 } })),
  );
  page.nextResponse = responseOf(
    hosts.map(({ Name, n, isUp }) => ({
      Node: 'n',
      Source: 'floating',
      State: stateOf(isUp),
      Definition: { Name, Address: `10.0.0.${n}`, Port: 9100, Meta: { rack: `r${n % 6}` } },
    })),
  );
  const failure = { Node: 'n', Status: 'critical', Output: 'no route to host' };
  await page.respond(
    '/v1/health/state/critical',
    hosts.flatMap(({ Name, isUp }) =>
      isUp ? [] : { ...failure, CheckID: `up${Name.slice(5)}`, ServiceID: Name, ServiceName: Name },
    ),
  );
  await page.respond('/v1/health/state/warning', []);
  expect(page.text()).toMatch(/rack=r2 ?: 6 of 6 instances failing, 0 of 31 elsewhere/);
  expect(page.text().match(/host-\d+/g)).toHaveLength(6);
});

test.each([
  ['two errors', [4, 6], 0],
  ['errors that are each too rare to stand out', [1, 1, 2, 2, 2, 2], 0],
  ['an instance that is flapping', [4, 5, 1], 1],
])('a zone that fails with %s is one cause with its true size', (_, counts, flappers) => {
  const labelled = Array.from({ length: 20 }, (_, n) => ({
    ...{ id: `web-${n}`, service: 'web', node: 'n', host: `h${n}`, port: 80 },
    ...{ labels: [`zone=${n < 10 ? 'b' : 'a'}`], isHealthy: n >= 10 },
  }));
  const outputs = counts.flatMap((count, at) => Array(count).fill(`error ${'abcdef'[at]}`));
  const checks = readChecks(
    outputs.map((Output, n) => ({
      ...web(n),
      ServiceName: 'web',
      CheckID: `up-${n}`,
      Status: 'critical',
      Output,
    })),
  );
  const services = readServices([
    { Name: 'web', InstanceCount: 20, InstanceStates: { critical: 10, passing: 10 } },
  ]);
  const noise = checks.splice(0, flappers);
  const context = { flapping: noise, noise, history: [], labelled, services };
  const causes = explainCauses(causesOf(checks, services, new Set()), context);
  expect(causes).toMatchObject([
    { instances: 10, separation: { label: 'zone=b', inside: 10, failingElsewhere: 0, elsewhere: 10 } },
  ]);
});
