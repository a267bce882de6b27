import { describe, expect, test } from 'vitest';
import { sleep } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { ListMemory } from '../../http/list-memory.ts';
import { isBuffered, type UpstreamResponse } from '../../http/message.ts';
import { fakeRead } from '../../testing/fake-read.ts';
import { createChanges } from './changes.ts';

const entry = (Key: string, Value: string, ModifyIndex: number) => ({ Key, Value, ModifyIndex });
const kv = (...entries: readonly (readonly [string, string, number])[]) =>
  JSON.stringify(entries.map(([key, value, index]) => entry(key, value, index)));

interface Event {
  readonly event: string;
  readonly id: string | undefined;
  readonly data: Record<string, unknown>;
}

/** Parses server-sent events from a response, collecting comments separately. */
function reader(answer: UpstreamResponse) {
  if (isBuffered(answer))
    throw new Error(`no stream: ${answer.status} ${new TextDecoder().decode(answer.body)}`);
  const chunks = answer.body.getReader();
  const decoder = new TextDecoder();
  const events: Event[] = [];
  const comments: string[] = [];
  let isOver = false;
  const pump = (async () => {
    for (let text = ''; ;) {
      const { done, value } = await chunks.read();
      if (done) break;
      text += decoder.decode(value);
      const blocks = text.split('\n\n');
      text = blocks.pop() ?? '';
      for (const block of blocks) {
        if (block.startsWith(':')) comments.push(block);
        const field = (name: string) => new RegExp(`^${name}: (.*)$`, 'm').exec(block)?.[1];
        const data = field('data');
        if (data !== undefined)
          events.push({ event: field('event') ?? '', id: field('id'), data: JSON.parse(data) });
      }
    }
    isOver = true;
  })();
  return { events, comments, isOver: () => isOver, leave: () => chunks.cancel(), pump };
}

function setUp(body: string, limits: { maxFeeds?: number; maxBytes?: number } = {}) {
  const read = fakeRead({ index: 10, body });
  const epoch = { startMs: Number.NEGATIVE_INFINITY };
  const changes = createChanges({
    memory: new ListMemory(2 ** 29),
    tokens: { since: () => epoch.startMs },
    dispatch: read.dispatch,
    maxFeeds: limits.maxFeeds ?? 10,
    maxBytes: limits.maxBytes ?? 4e6,
    lingerMs: 60_000,
    ...read.env,
  });
  const tick = (ms = 30) => read.env.clock.advanceAsync(ms);
  const open = async (query: string, headers: readonly string[] = []) => {
    const opened = changes.open({ method: 'GET', target: `/v1/watch?${query}`, headers });
    opened.catch(() => undefined);
    await tick();
    return opened;
  };
  const stream = async (query: string, headers: readonly string[] = []) => {
    const streamed = reader(await open(query, headers));
    await tick();
    return streamed;
  };
  return { read, changes, epoch, open, stream, tick };
}

const brief = ({ event, data }: Event) => [
  event,
  data.key,
  (data.value as { Value?: string } | undefined)?.Value,
];

describe('a stream', () => {
  test('starts with a snapshot, followed by puts and deletes', async () => {
    const { read, stream, tick } = setUp(kv(['a', '1', 5], ['b', '1', 10]));
    const { events } = await stream('kv=');
    expect(events).toEqual([
      {
        event: 'snapshot',
        id: expect.stringMatching(/^[0-9a-f]{8}\.10$/),
        data: {
          topic: 'kv:',
          index: 10,
          entries: [
            { key: 'a', value: entry('a', '1', 5) },
            { key: 'b', value: entry('b', '1', 10) },
          ],
        },
      },
    ]);
    read.change(14, kv(['c', '1', 13], ['b', '2', 12]));
    await tick();
    expect(events.slice(1).map(brief)).toEqual([
      ['put', 'b', '2'],
      ['put', 'c', '1'],
      ['delete', 'a', undefined],
    ]);
    // Only a batch's last event has an ID, so a client that disconnects mid-batch receives the whole batch
    // again.
    expect(events.slice(1).map(({ id }) => id?.split('.')[1])).toEqual([undefined, undefined, '14']);
  });

  test('resumes without duplicates or gaps', async () => {
    const { read, stream, tick } = setUp(kv(['a', '1', 10]));
    const first = await stream('kv=');
    read.change(11, kv(['a', '2', 11]));
    await tick();
    const id = first.events.at(-1)?.id ?? '';
    await first.leave();
    read.change(12, kv());
    await tick();
    read.change(13, kv(['b', '1', 13]));
    await tick();
    const second = await stream('kv=', ['Last-Event-ID', id]);
    expect(second.events.map(brief)).toEqual([
      ['delete', 'a', undefined],
      ['put', 'b', '1'],
    ]);
    const third = await stream('kv=&index=13');
    expect(third.events).toEqual([]);
  });

  test('sends a new snapshot when the missed events are not in the history', async () => {
    const { stream } = setUp(kv(['a', '1', 10]));
    for (const seen of ['7', 'ffffffff.10', `${'0'.repeat(8)}.9`]) {
      const { events } = await stream(`kv=&index=${seen}`);
      expect(events.map(({ event }) => event)).toEqual(['snapshot']);
    }
  });

  test('catches up to the index that its client saw on another gateway', async () => {
    const { read, stream, changes, tick } = setUp(kv(['a', '1', 10]));
    await stream('kv=');
    const ahead = changes.open({ method: 'GET', target: '/v1/watch?kv=&index=12', headers: [] });
    await tick(100);
    read.change(12, kv(['a', '2', 12]));
    await tick();
    const resumed = reader(await ahead);
    await tick();
    expect(resumed.events).toEqual([]);
    read.change(13, kv());
    await tick();
    expect(resumed.events.map(brief)).toEqual([['delete', 'a', undefined]]);
  });

  test('uses one event ID for all of its topics', async () => {
    const { read, stream, tick } = setUp(kv(['a', '1', 10]));
    const { events, leave } = await stream('kv=x&kv=y');
    expect(events.map(({ id, data }) => [data.topic, id?.split('.').slice(1)])).toEqual([
      ['kv:x', ['10', '0']],
      ['kv:y', ['10', '10']],
    ]);
    read.change(11, kv(['a', '2', 11]));
    await tick();
    const [, , x] = events;
    await leave();
    const again = await stream('kv=y&kv=x', ['Last-Event-ID', x?.id ?? '']);
    expect(again.events.map(({ event, data }) => [event, data.topic])).toEqual([['put', 'kv:y']]);
  });

  test('sends a snapshot to a slow client that falls behind the history', async () => {
    const { read, open, tick } = setUp(kv(['a', '0', 10]));
    const answer = await open('kv=');
    for (let i = 1; i <= 1200; i++) {
      read.change(10 + i, kv(['a', String(i), 10 + i]));
      await tick();
    }
    const { events } = reader(answer);
    await tick();
    expect(events.map(({ event, data }) => [event, data.index])).toEqual([['snapshot', 1210]]);
  });

  test('sends keepalives that report upstream availability', async () => {
    const { read, stream, tick } = setUp(kv());
    const { comments } = await stream('kv=');
    await tick(15_000);
    expect(comments).toEqual([': alive']);
    read.fail(new ConsulError('no-servers', 503, 'nobody'));
    await tick(15_000);
    expect(comments.at(-1)).toBe(': no agent answers');
  });

  test('ends with the reason when agents start rejecting the read', async () => {
    const { read, stream, tick } = setUp(kv());
    const { events, isOver } = await stream('kv=');
    read.answerWith(403);
    await tick();
    expect(events.at(-1)).toMatchObject({ event: 'refused', data: { topic: 'kv:', status: 403 } });
    expect(isOver()).toBe(true);
  });

  test('reports a restore to an older state as changes', async () => {
    const { read, stream, open, tick } = setUp(kv(['a', '9', 10]));
    const { events } = await stream('kv=');
    read.change(4, kv(['a', '1', 4]));
    await tick();
    expect(events.slice(1).map(brief)).toEqual([['put', 'a', '1']]);
    const other = open('kv=&index=10');
    await tick(3000);
    const { events: anew } = reader(await other);
    await tick();
    expect(anew.map(({ event, data }) => [event, data.index])).toEqual([['snapshot', 4]]);
  });
});

describe('many streams', () => {
  test('share one blocking query and each receive every change once', async () => {
    const { read, open, changes, tick } = setUp(kv());
    const opened = await Promise.all(Array.from({ length: 1000 }, () => open('kv=')));
    const streams = opened.map(reader);
    await tick();
    read.change(11, kv(['a', '1', 11]));
    await tick();
    expect(new Set(streams.map(({ events }) => events.length))).toEqual(new Set([2]));
    expect(read.asked.length).toBe(3);
    expect(changes.size()).toMatchObject({ feeds: 1, streams: 1000 });
    for (const { leave } of streams) await leave();
    await tick(90_000);
    expect(changes.size()).toEqual({ feeds: 0, streams: 0, bytes: 0 });
    expect(read.waits()).toBe(0);
  });

  test('share nothing across tokens', async () => {
    const { changes, stream } = setUp(kv());
    await stream('kv=', ['X-Consul-Token', 'one']);
    await stream('kv=', ['X-Consul-Token', 'two']);
    await stream('kv=&token=one');
    expect(changes.size().feeds).toBe(3);
  });

  test('all end when the gateway stops', async () => {
    const { changes, stream, open, read, tick } = setUp(kv());
    const { isOver } = await stream('kv=');
    changes.stop();
    await tick();
    expect([isOver(), read.waits()]).toEqual([true, 0]);
    expect((await open('kv=')).status).toBe(503);
  });
});

describe('rejected requests', () => {
  test('queries without a topic or with an invalid index', async () => {
    const { open } = setUp(kv());
    for (const query of [
      '',
      'service=',
      'kv=a//b',
      'kv=../x',
      'kv=&index=zz',
      'kv=&index=-1',
      'kv=a&index=1.x',
    ])
      await expect(open(query), query).rejects.toMatchObject({ status: 400 });
    await expect(open(`kv=${'x'.repeat(17_000)}`)).rejects.toMatchObject({ status: 400 });
    const many = Array.from({ length: 101 }, (_, i) => `kv=${i}`).join('&');
    await expect(open(many)).rejects.toMatchObject({ status: 400 });
  });

  test("upstream rejections, with the agent's message", async () => {
    const { open, read } = setUp(kv());
    read.answerWith(403);
    const answer = await open('kv=');
    expect([answer.status, isBuffered(answer)]).toEqual([403, true]);
  });

  test('too many topics at once', async () => {
    const { stream, open, tick } = setUp(kv(), { maxFeeds: 1 });
    const { leave } = await stream('kv=a');
    expect((await open('kv=b')).status).toBe(503);
    await leave();
    await tick();
    expect((await open('kv=b')).status).toBe(200);
  });

  test('other methods', async () => {
    const { changes } = setUp(kv());
    const answer = await changes.open({ method: 'PUT', target: '/v1/watch?kv=', headers: [] });
    expect(answer.status).toBe(405);
  });
});

test('a stream does not join a feed from an earlier permission epoch', async () => {
  const { changes, epoch, read, stream } = setUp(kv(['a', '1', 5]));
  await stream('kv=');
  epoch.startMs = read.env.clock.monotonicMs();
  await stream('kv=');
  await stream('kv=');
  expect(changes.size()).toMatchObject({ feeds: 2, streams: 3 });
});

test('a lagging server does not take a stream back when new permissions require the whole list', async () => {
  const { env } = fakeRead();
  const instance = (ServicePort: number) => ({ Node: 'n1', ServiceID: 'web', ServicePort });
  const responses = [
    [10, { Since: 0, Visibility: 'before', Nodes: [instance(2)] }],
    [11, { Since: 10, Visibility: 'after', Nodes: [instance(3)] }],
    [9, { Since: 0, Visibility: 'before', Nodes: [instance(1)] }],
    [11, { Since: 0, Visibility: 'after', Nodes: [instance(3)] }],
  ] as const;
  const targets: string[] = [];
  const changes = createChanges({
    memory: new ListMemory(2 ** 29),
    dispatch: async ({ target }) => {
      const [index, body] = responses[targets.push(target) - 1] ?? (await new Promise<never>(() => {}));
      await sleep(env.clock, 100);
      return {
        status: 200,
        headers: ['X-Consul-Index', `${index}`],
        body: Buffer.from(JSON.stringify(body)),
      };
    },
    tokens: { since: () => Number.NEGATIVE_INFINITY },
    maxFeeds: 1,
    maxBytes: 4e6,
    lingerMs: 0,
    ...env,
  });
  const opened = changes
    .open({ method: 'GET', target: '/v1/watch?service=web&stale', headers: [] })
    .then(reader);
  await env.clock.advanceAsync(1000);
  expect((await opened).events.map(({ data }) => data.index)).toEqual([10, 11]);
  expect(targets[3]).toBe('/v1/catalog/service/web?changes');
});

describe('a change that the agent does not announce', () => {
  const BOUND_MS = 60_000;
  const instance = (ServiceID: string) => ({ Node: 'n1', ServiceID });

  test.each([
    ['idle', Number.POSITIVE_INFINITY],
    ['busy', 7000],
  ])('reaches the stream of a service that is %s and read in deltas within a minute', async (_, everyMs) => {
    const env = simulatedEnv(1);
    const instances = [instance('a')];
    const changes = createChanges({
      memory: new ListMemory(2 ** 29),
      tokens: { since: () => 0 },
      dispatch: async ({ kind: { blocking } }) => {
        const Since = Number(blocking?.seen ?? 0);
        const waitMs = ((blocking?.waitMs ?? 0) * 17) / 16;
        await sleep(env.clock, Math.min(waitMs, everyMs));
        const index = Math.max(1, Since) + (everyMs < waitMs ? 1 : 0);
        const body = { Since, Visibility: 'all', Changed: [], Nodes: Since === 0 ? instances : [] };
        return {
          status: 200,
          headers: ['X-Consul-Index', String(index)],
          body: Buffer.from(JSON.stringify(body)),
        };
      },
      maxFeeds: 1,
      maxBytes: 1e6,
      lingerMs: 0,
      ...env,
    });
    const opened = changes.open({ method: 'GET', target: '/v1/watch?service=web', headers: [] });
    await env.clock.advanceAsync(10);
    const { events } = reader(await opened);
    for (const id of ['b', 'c']) {
      instances.push(instance(id));
      await env.clock.advanceAsync(BOUND_MS);
      expect(events.at(-1)?.data.key).toBe(`n1/${id}`);
    }
  });

  test('reaches a client that resumes from the same index', async () => {
    const { read, stream, tick } = setUp(kv(['a', '1', 10]));
    const first = await stream('kv=');
    await first.leave();
    read.change(10, kv(['a', '2', 10]));
    await tick(BOUND_MS);
    const { events } = await stream('kv=', ['Last-Event-ID', first.events[0]?.id ?? '']);
    expect(events.map(({ data }) => data.value)).toEqual([entry('a', '2', 10)]);
  });
});
