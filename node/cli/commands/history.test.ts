/** Tests of the history command. */

import { afterEach, expect, test } from 'vitest';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { type FakeAgent, startFakeAgent } from '../testing/fake-agent.ts';
import { runCli } from '../testing/run-cli.ts';

let agent: FakeAgent | undefined;
afterEach(() => agent?.close());

/** Noon UTC, so that the local time zone does not change the date. */
const Time = '2020-01-02T12:00:11.123Z';
const entry = (rest: Partial<HistoryEntry>): HistoryEntry => ({
  Index: 1,
  Time,
  Kind: 'health',
  Action: 'changed',
  ...rest,
});
const web = { Node: 'n1', Service: 'web', ServiceID: 'web-1' };
const entries = [
  entry({ ...web, CheckID: 'up', From: 'passing', To: 'critical', Detail: 'connection\u009brefused\u001b' }),
  entry({ Kind: 'key', Key: 'app/a', Count: 7, Accessor: 'a-1', By: 'Deployer' }),
  entry({ Kind: 'service', Action: 'deleted', ...web }),
  entry({ Kind: 'leader', Node: 'n2', To: 'n2' }),
  entry({ Kind: 'session', Action: 'created', Session: 's-1', Accessor: 'a-1' }),
];

test('history prints readable entries, oldest first', async () => {
  agent = await startFakeAgent({ 'GET /v1/history': { body: entries } });
  const { code, out } = await runCli(['history', '-kind=health', '-kind=key', '-since=2h', 'web'], agent);
  expect(code).toBe(0);
  const [query] = agent.requests.map((request) => request.query);
  expect([query?.getAll('kind'), query?.get('service'), query?.get('since')]).toEqual([
    ['health', 'key'],
    'web',
    '2h',
  ]);
  const lines = out.split('\n').map((line) => line.replace(/^2020-01-\d\d \d\d:\d\d:11 {2}/, ''));
  expect(lines.map((line) => line.split(/ {2,}/))).toEqual([
    ['s-1', 'session created', 'by a-1'],
    ['leader', '→ n2'],
    ['web-1', 'deregistered', 'on n1'],
    ['app/a', 'changed ×7', 'by Deployer'],
    ['web-1', 'passing → critical', 'connection refused'],
    [''],
  ]);
});

test('history -follow appends new entries until interrupted', async () => {
  const indexed = (index: number, ...newest: HistoryEntry[]) => ({
    headers: { 'X-Consul-Index': String(index) },
    body: newest,
  });
  const [first, second] = [entry({ Kind: 'key', Key: 'a' }), entry({ Kind: 'key', Key: 'b', Index: 2 })];
  agent = await startFakeAgent({
    'GET /v1/history': ({ query }) =>
      ({ null: indexed(1, first), 1: indexed(2, second, first) })[String(query.get('index'))] ?? {
        staysOpen: true,
      },
  });
  const interrupt = new AbortController();
  const { code, out } = await runCli(['history', '-follow'], {
    address: agent.address,
    interrupted: interrupt.signal,
    onOut: (text) => text.includes(' b ') && interrupt.abort('SIGINT'),
  });
  expect(code).toBe(0);
  expect(
    out
      .trimEnd()
      .split('\n')
      .map((line) => line.split(/ {2,}/)[1]),
  ).toEqual(['a', 'b']);
});

test('history -follow reports a broken connection and resumes without repeating entries', async () => {
  const [first, second] = [entry({ Kind: 'key', Key: 'a' }), entry({ Kind: 'key', Key: 'b', Index: 2 })];
  const newestFirst = [first];
  agent = await startFakeAgent({
    'GET /v1/history': ({ query }) =>
      query.has('index')
        ? { staysOpen: true }
        : { headers: { 'X-Consul-Index': String(newestFirst.length) }, body: newestFirst },
  });
  const { address, open, requests } = agent;
  const interrupt = new AbortController();
  const running = runCli(['history', '-follow'], {
    address,
    interrupted: interrupt.signal,
    onOut: (text) => text.includes(' b ') && interrupt.abort('SIGINT'),
  });
  await eventually(() => requests.length === 2 && open.size === 1);
  newestFirst.unshift(second);
  for (const response of open) response.destroy();
  const { code, out, err } = await running;
  expect([code, out.match(/ [ab] /g)]).toEqual([0, [' a ', ' b ']]);
  expect(err).toContain('Watch errored');
});

test('history -follow fails if the agent is unreachable from the start', async () => {
  agent = await startFakeAgent({});
  await agent.close();
  const { code, err } = await runCli(['history', '-follow'], { address: agent.address });
  expect([code, err]).toEqual([1, expect.stringContaining('connection refused')]);
});
