import { expect, test } from 'vitest';
import { CLUSTER_HEADER, formatReport } from '../../shared/cluster-identity.ts';
import { nameFilter } from '../../shared/collections/name-filter.ts';
import { silentLogger } from '../../shared/log.ts';
import { SimulatedClock } from '../../shared/testing/simulated-env.ts';
import { createMemoryState } from '../cache/store.ts';
import { textResponse } from '../http/message.ts';
import { AwaitedServices } from './awaited-services.ts';
import { ClusterChoice } from './cluster-choice.ts';
import { ClusterSurvey } from './cluster-survey.ts';
import { internalRead } from './request.ts';
import { createSavedCluster } from './saved-pool.ts';

const clock = new SimulatedClock();
const listing = (digit: string, recoveries = 0, hasLeader = true) => ({
  hasLeader,
  cluster: { id: digit.repeat(16), createdMs: 1, recoveries, survivors: recoveries },
});
const sighting = (digit: string, recoveries = 0) => ({
  identity: listing(digit, recoveries).cluster,
  hasLeader: true,
  serverKeys: [digit],
  isAtHome: true,
});

test('a pinned gateway uses neither the first cluster nor a successor, but follows a recovery', () => {
  const choice = new ClusterChoice('a'.repeat(16), clock, silentLogger);
  choice.resume(sighting('b'));
  expect(choice.accepts('b', listing('b'))).toBe(false);
  expect(choice.accepts('a', listing('a'))).toBe(true);
  expect(choice.surveyed([sighting('c')])).toBeUndefined();
  expect(choice.foreignAgents()).toBe(1);
  choice.surveyed([sighting('a', 1)]);
  expect(choice.known.identity.recoveries).toBe(1);
});

test('a pin with a count overrides a stored recovery', () => {
  const choice = new ClusterChoice(`${'a'.repeat(16)}.0.0`, clock, silentLogger);
  choice.resume(sighting('a', 1));
  expect([choice.accepts('s1', listing('a', 1)), choice.accepts('s2', listing('a'))]).toEqual([false, true]);
});

test("a new gateway takes the first cluster's latest recovery that has a leader", () => {
  const choice = new ClusterChoice(undefined, clock, silentLogger);
  choice.chooseAmong([listing('a'), listing('b', 3), listing('a', 2, false), listing('a', 1)]);
  expect(choice.known.identity).toEqual(listing('a', 1).cluster);
});

test('a restarted gateway still tells a rival from a successor', async () => {
  const saved = createSavedCluster(
    createMemoryState(1e6, () => 0),
    ['seed'],
    clock,
  );
  const first = new ClusterChoice(undefined, clock, silentLogger);
  first.accepts('a', listing('a'));
  saved.save(first.known);
  first.surveyed([sighting('a'), sighting('b')]);
  saved.save(first.known);
  const choice = new ClusterChoice(undefined, clock, silentLogger);
  choice.resume(await saved.load());
  expect(choice.surveyed([sighting('b')])).toBeUndefined();
  expect(choice.surveyed([sighting('c')])).toEqual({ former: listing('a').cluster, isReturn: false });
});

test('only stale reads of awaited names and of the service list fail, and only for a limited time', async () => {
  let nowMs = 0;
  const awaited = new AwaitedServices(1000, { monotonicMs: () => nowMs });
  awaited.listed([{ name: 'client', isAlive: true, orphans: nameFilter(['Web']) }], 'a');
  const dispatch = awaited.layer(async () => textResponse(200, '[]'));
  const paths = [
    'health/service/web?stale',
    'catalog/services?stale',
    'health/service/db?stale',
    'health/service/web',
    'kv/web?stale',
  ];
  const statuses = () =>
    Promise.all(
      paths.map(
        async (path) => (await dispatch(internalRead(`/v1/${path}`, [])).catch((error) => error)).status,
      ),
    );
  expect(await statuses()).toEqual([503, 503, 200, 200, 200]);
  nowMs = 1000;
  expect(await statuses()).toEqual([200, 200, 200, 200, 200]);
});

test('a Worker whose recovered cluster has a leader does not wait for a lost server', async () => {
  const cluster = new ClusterChoice(undefined, clock, silentLogger);
  cluster.accepts('s1', listing('a', 1));
  const [seeds, asked] = [['s1', 'lost'], []];
  const nodes = seeds.map((url) => ({ url, name: url, role: 'server', isAlive: url === 's1' }));
  const get = async (url) => asked.push(url) && textResponse(500, '');
  await new ClusterSurvey({
    cluster,
    pool: { nodes: () => nodes },
    seeds,
    get,
    isLongRunning: false,
    clock,
  }).runIfDue(true);
  expect(asked).toEqual(['s1']);
});

function surveyOfClients(count, movedCount) {
  const cluster = new ClusterChoice(undefined, clock, silentLogger);
  cluster.accepts('s', listing('a'));
  const circuit = { state: 'closed' };
  const nodes = Array.from({ length: count }, (_, i) => ({
    url: `c${i}`,
    name: `c${i}`,
    role: 'client',
    isAlive: true,
    hasResponded: true,
    abandon: { all: () => [] },
    circuit,
  }));
  for (const { url } of nodes.slice(0, movedCount)) cluster.accepts(url, listing('b'));
  const asked = new Set();
  const get = async (url) => {
    asked.add(url);
    const agents = [{ node: 's', role: 'server', status: 'alive', httpAddress: '', isLeader: true }];
    const headers = [CLUSTER_HEADER, formatReport(listing('b').cluster)];
    return { ...textResponse(200, JSON.stringify(agents)), headers };
  };
  const pool = { nodes: () => nodes, byUrl: () => nodes[0], apply: () => [] };
  return {
    asked,
    survey: new ClusterSurvey({ cluster, pool, seeds: ['c0'], get, isLongRunning: true, clock }),
  };
}

test('a gateway follows more client agents than it can remember', async () => {
  expect(await surveyOfClients(600, 600).survey.runIfDue(false)).toBe(true);
});

test('a gateway with a leader probes none of its client agents', async () => {
  const { asked, survey } = surveyOfClients(3, 1);
  await survey.runIfDue(true);
  expect([...asked]).toEqual(['c0']);
});

test.each([
  ['is not its descendant', [], true],
  ['descends from another cluster', ['c'.repeat(16)], true],
  ['descends from it', ['a'.repeat(16)], false],
  ['runs a release that does not say', undefined, false],
])(
  'a restarted gateway whose former cluster leads again, while the new one %s',
  async (_, ancestors, returns) => {
    const saved = createSavedCluster(
      createMemoryState(1e6, () => 0),
      ['seed'],
      clock,
    );
    const first = new ClusterChoice(undefined, clock, silentLogger);
    first.accepts('a', listing('a'));
    first.surveyed([sighting('b')]);
    saved.save(first.known);
    const choice = new ClusterChoice(undefined, clock, silentLogger);
    choice.resume(await saved.load());
    choice.surveyed([sighting('a'), { ...sighting('b'), ancestors }]);
    expect(choice.known.identity).toEqual(listing(returns ? 'a' : 'b').cluster);
    // It never oscillates.
    expect(
      choice.surveyed([
        { ...sighting('a'), ancestors: [] },
        { ...sighting('b'), ancestors },
      ]),
    ).toBeUndefined();
  },
);

test('a gateway returns neither from a recovery, nor to the servers that it dropped', () => {
  const choice = new ClusterChoice(undefined, clock, silentLogger);
  choice.accepts('a', listing('a'));
  choice.surveyed([sighting('a', 1)]);
  expect(choice.surveyed([sighting('a'), { ...sighting('a', 1), ancestors: [] }])).toBeUndefined();
  choice.surveyed([sighting('b')]);
  expect(choice.surveyed([sighting('a'), { ...sighting('b'), ancestors: [] }])).toBeUndefined();
  expect(choice.known.identity).toEqual(listing('b').cluster);
});
