import { describe, expect, it } from 'vitest';
import { ConsulError, noPathToDatacenter } from '../../shared/errors.ts';
import type { HealthEntry } from '../../shared/model/catalog.ts';
import type { QueryFailover, QueryMatches } from '../../shared/model/prepared-query.ts';
import { SeededRandom } from '../../shared/testing/simulated-env.ts';
import { replyTooLarge } from '../rpc/whole-replies.ts';
import type { DatacenterReader, QueryExecution } from './execution.ts';
import { executeQuery } from './execution.ts';

const EXECUTION: QueryExecution = {
  query: 'q',
  datacenter: '',
  ownDatacenter: 'dc1',
  near: '',
  agentNode: 'me',
  sourceAddress: '10.0.0.9',
  limit: 0,
  connect: false,
};

const NO_FAILOVER: QueryFailover = { NearestN: 0, Datacenters: null, Targets: null };

/** Builds matches with one node per letter. */
function matches(letters: string, rest: Partial<QueryMatches> = {}, failover = NO_FAILOVER): QueryMatches {
  return {
    service: {
      Service: 'web',
      SamenessGroup: '',
      Failover: failover,
      OnlyPassing: false,
      IgnoreCheckIDs: null,
      Near: '',
      Tags: null,
      NodeMeta: null,
      ServiceMeta: null,
      Connect: false,
      Peer: '',
    },
    dns: { TTL: '9s' },
    nodes: [...letters].map((name) => ({ Node: { Node: name } }) as HealthEntry),
    ranks: null,
    near: '',
    wantsSource: false,
    ...rest,
  };
}

interface RecordedRead {
  readonly name: string;
  readonly args: unknown;
  readonly datacenter: string;
}

/** A synchronous fake reader that records its requests. */
function fakeReader(respond: (requests: RecordedRead) => unknown): {
  ask: DatacenterReader;
  asked: RecordedRead[];
} {
  const requests: RecordedRead[] = [];
  const ask: DatacenterReader = (endpoint, args, datacenter) => {
    const question = { name: endpoint.name, args, datacenter };
    requests.push(question);
    return respond(question) as never;
  };
  return { ask, asked: requests };
}

const letters = (nodes: readonly HealthEntry[]) => nodes.map((entry) => entry.Node.Node).join('');

describe('executing a query', () => {
  it('is synchronous with a synchronous reader, and shuffles the nodes', () => {
    const { ask, asked } = fakeReader(() => matches('abcd'));
    const orders = new Set<string>();
    const random = new SeededRandom(1);
    for (let i = 0; i < 200; i++) {
      const executed = executeQuery(ask, EXECUTION, random);
      if (executed instanceof Promise) throw new Error('a promise is not needed');
      expect(executed).toMatchObject({ service: 'web', ttl: '9s', datacenter: 'dc1', failovers: 0 });
      orders.add(letters(executed.nodes));
    }
    expect(orders.size).toBe(24);
    const args = { query: 'q', connect: false, near: '', agentNode: 'me', sourceAddress: '' };
    expect(asked[0]).toEqual({ name: 'PreparedQuery.Execute', args, datacenter: '' });
  });

  it('sorts by distance, breaks ties randomly and puts the near node first', async () => {
    const { ask } = fakeReader(() => matches('abcd', { ranks: [2, 1, 0, 0], near: 'D' }));
    for (let seed = 1; seed < 20; seed++) {
      const { nodes } = await executeQuery(ask, EXECUTION, new SeededRandom(seed));
      expect(letters(nodes)).toBe('dcba');
    }
    const equal = fakeReader(() => matches('abcd', { ranks: [1, 0, 0, 0] }));
    const orders = new Set<string>();
    for (let seed = 1; seed < 60; seed++)
      orders.add(letters((await executeQuery(equal.ask, EXECUTION, new SeededRandom(seed))).nodes));
    expect(orders.size).toBe(6);
    expect([...orders].every((order) => order.endsWith('a'))).toBe(true);
  });

  it('searches only the first ten entries for the near node', async () => {
    const names = 'abcdefghijkl';
    const { ask } = fakeReader(() => matches(names, { ranks: [...names].map((_, i) => i), near: 'k' }));
    expect(letters((await executeQuery(ask, EXECUTION, new SeededRandom(1))).nodes)).toBe(names);
  });

  it('applies the limit', async () => {
    const { ask } = fakeReader(() => matches('abcd', { ranks: [3, 2, 1, 0] }));
    expect(letters((await executeQuery(ask, { ...EXECUTION, limit: 2 }, new SeededRandom(1))).nodes)).toBe(
      'dc',
    );
  });

  it('sends the source address only if the query needs it', async () => {
    const { ask, asked } = fakeReader(() => matches('a', { wantsSource: asked.length === 1 }));
    await executeQuery(ask, EXECUTION, new SeededRandom(1));
    expect(asked.map(({ args }) => (args as { sourceAddress: string }).sourceAddress)).toEqual([
      '',
      '10.0.0.9',
    ]);
  });
});

describe('failover', () => {
  const run = async (
    failover: QueryFailover,
    found: Readonly<Record<string, string | Error>>,
    known: string[],
  ) => {
    const { ask, asked } = fakeReader(({ name, datacenter }) => {
      if (name === 'Catalog.ListDatacenters') return known;
      const there = found[datacenter] ?? '';
      if (there instanceof Error) throw there;
      return matches(there, {}, failover);
    });
    const executed = await executeQuery(ask, EXECUTION, new SeededRandom(1));
    const tried = asked.filter(({ name }) => name === 'PreparedQuery.ExecuteRemote');
    return { executed, tried: tried.map(({ datacenter }) => datacenter) };
  };
  const KNOWN = ['dc1', 'dc2', 'dc3', 'dc4'];

  it('is skipped if there are local results or no targets', async () => {
    expect(
      (await run({ ...NO_FAILOVER, NearestN: 3, Datacenters: ['dc2'] }, { '': 'a' }, KNOWN)).tried,
    ).toEqual([]);
    const { executed, tried } = await run(NO_FAILOVER, {}, KNOWN);
    expect(tried).toEqual([]);
    expect(executed).toMatchObject({ nodes: [], datacenter: 'dc1', failovers: 0 });
  });

  it('tries the nearest, then those listed, each once and only known ones', async () => {
    const failover = { ...NO_FAILOVER, NearestN: 1, Datacenters: ['dc9', 'dc4', 'dc2', 'dc3', 'dc1'] };
    const { executed, tried } = await run(failover, { dc3: 'x' }, KNOWN);
    expect(tried).toEqual(['dc2', 'dc4', 'dc3']);
    expect(executed).toMatchObject({ datacenter: 'dc3', failovers: 3, ttl: '9s' });
    expect(letters(executed.nodes)).toBe('x');
  });

  it('tries targets in their order, and finds nothing at peers', async () => {
    const target = (Datacenter: string, Peer = '') => ({ Datacenter, Peer });
    const Targets = [target('dc9'), target('dc4'), target('', 'p'), target('dc2')];
    const found = await run({ ...NO_FAILOVER, Targets }, { dc2: 'x' }, KNOWN);
    expect(found.tried).toEqual(['dc4', 'dc2']);
    expect(found.executed).toMatchObject({ datacenter: 'dc2', peer: '', failovers: 3 });
    const { executed } = await run({ ...NO_FAILOVER, Targets: Targets.slice(0, 3) }, {}, KNOWN);
    expect(executed).toMatchObject({ nodes: [], datacenter: '', peer: 'p', failovers: 2 });
  });

  it('skips datacenters that fail', async () => {
    const { executed } = await run(
      { ...NO_FAILOVER, NearestN: 2 },
      { dc2: noPathToDatacenter(), dc3: 'y' },
      KNOWN,
    );
    expect(executed).toMatchObject({ datacenter: 'dc3', failovers: 2 });
  });

  it.each([replyTooLarge(), new ConsulError('rate-limited', 429, 'rate limit exceeded')])(
    'reports a $code refusal unless another datacenter has instances',
    async (refusal) => {
      const failover = { ...NO_FAILOVER, NearestN: 3 };
      await expect(run(failover, { dc2: refusal, dc3: noPathToDatacenter() }, KNOWN)).rejects.toBe(refusal);
      const { executed } = await run(failover, { dc2: refusal, dc4: 'y' }, KNOWN);
      expect(executed).toMatchObject({ datacenter: 'dc4', failovers: 3 });
    },
  );

  it('returns no nodes if the only other datacenter is unreachable', async () => {
    const { executed } = await run({ ...NO_FAILOVER, NearestN: 1 }, { dc2: noPathToDatacenter() }, KNOWN);
    expect(executed).toMatchObject({ nodes: [], datacenter: 'dc1', failovers: 1 });
  });

  it('returns no nodes if no datacenter has any', async () => {
    const { executed } = await run({ ...NO_FAILOVER, NearestN: 9 }, {}, KNOWN);
    expect(executed).toMatchObject({ nodes: [], datacenter: 'dc1', failovers: 3 });
  });
});
