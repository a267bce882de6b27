import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../../../shared/testing/eventually.ts';
import { freePorts } from '../../../../shared/testing/ports.ts';
import { SimulatedClock } from '../../../../shared/testing/simulated-env.ts';
import { NETBOX_TOKEN, startFakeNetbox } from '../../testing/fake-netbox.ts';
import { runApply, startFakeRegistry } from '../../testing/run-apply.ts';
import { runCli } from '../../testing/run-cli.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-apply-'));
afterAll(() => rmSync(folder, { recursive: true }));

function file(name, content) {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}
const hosts = (count) => Array.from({ length: count }, (_, n) => `h${n}`);
const tableOf = (names) => `name,address\n${names.map((name) => `node,${name}\n`).join('')}`;

/** Runs `apply -every 10s` on a simulated clock. Its timeouts are longer than all its pauses. */
async function start(flags, routes = {}) {
  const registry = await startFakeRegistry([], routes);
  const [clock, stop, [port]] = [new SimulatedClock(), new AbortController(), await freePorts(1)];
  let [log, seen] = ['', 0];
  const args = ['apply', '-owner=a', '-service=node', '-every=10s', `-listen=127.0.0.1:${port}`, ...flags];
  const ended = runCli(args, {
    address: registry.address,
    clock,
    interrupted: stop.signal,
    onErr(text) {
      log = text;
    },
  });
  onTestFinished(async () => {
    stop.abort();
    await registry.close();
    await ended;
  });
  const pauseMs = () => (clock.nextDueMs() ?? Number.POSITIVE_INFINITY) - clock.monotonicMs();
  /** Waits for the next pause. @returns the new lines of the log, without their times */
  const paused = async () => {
    await eventually(() => pauseMs() <= 12_000);
    const lines = log.slice(seen).match(/(?<=^\S+ ).*/gm) ?? [];
    seen = log.length;
    return lines;
  };
  const get = (path) => fetch(`http://127.0.0.1:${port}${path}`);
  return {
    registry,
    clock,
    stop,
    ended,
    paused,
    pauseMs,
    next: () => clock.fireNext() && paused(),
    ids: () => [...registry.stored.keys()].sort(),
    isReady: async () => (await get('/ready')).ok,
    metric: async (name) =>
      Number(new RegExp(`^proconsul_apply_${name} (.*)`, 'm').exec(await (await get('/metrics')).text())[1]),
  };
}

async function startWithNetbox(names, flags = [], routes = {}) {
  const netbox = await startFakeNetbox(names);
  onTestFinished(() => netbox.close());
  const headers = file('headers', `Authorization: Token ${NETBOX_TOKEN}\r\n`);
  return { netbox, ...(await start([`-f=${netbox.url}`, `-header-file=${headers}`, ...flags], routes)) };
}

test('logs each change and warning once, and an unchanged source causes neither a write nor a line', async () => {
  const { netbox, registry, paused, pauseMs, next, ids, metric } = await startWithNetbox(['a', null]);
  expect(await paused()).toEqual([
    '[INFO]  apply: started: owner=a',
    expect.stringMatching(/^\[WARN] .*skipped, because it is empty/),
    expect.stringContaining('+ service node-a (node at a, tags metrics'),
    '[INFO]  apply: the entries that the token can read match the input: entries=1 changes=1',
  ]);
  expect([pauseMs(), await next(), await next(), registry.writes().length]).toEqual([10_000, [], [], 1]);
  netbox.names = ['b', null];
  expect((await next()).join('\n')).toMatch(/\+ service node-b .*\n.*- service node-a\n.*changes=2$/);
  expect([ids(), await metric('changes_total'), await metric('entries')]).toEqual([['node-b'], 3, 1]);
});

test('repairs what others change in the registry', async () => {
  const { registry, paused, next, ids } = await startWithNetbox(['a', 'b']);
  await paused();
  registry.stored.delete('node-a');
  registry.stored.get('node-b').Definition.Port = 22;
  await next();
  expect([ids(), registry.stored.get('node-b').Definition.Port || 0]).toEqual([['node-a', 'node-b'], 0]);
});

test('retries a failing source with backoff, logs it once, and shows it to monitoring', async () => {
  const { netbox, clock, paused, pauseMs, next, ids, isReady, metric } = await startWithNetbox(['a']);
  await paused();
  const successSeconds = clock.nowMs() / 1000;
  expect(await isReady()).toBe(true);
  netbox.isDown = true;
  expect(await next()).toEqual([expect.stringMatching(/WARN.*failed, retrying.*status 502/)]);
  expect(pauseMs()).toBeLessThanOrEqual(1200);
  for (let n = 0; n < 5; n++) expect(await next()).toEqual([]);
  expect(pauseMs()).toBeGreaterThanOrEqual(8000);
  expect([ids(), await isReady()]).toEqual([['node-a'], false]);
  expect(
    await Promise.all(['ready', 'failures_total', 'last_success_timestamp_seconds'].map(metric)),
  ).toEqual([0, 6, successSeconds]);
  netbox.isDown = false;
  expect([await next(), await isReady()]).toEqual([[expect.stringContaining('has resumed')], true]);
});

test('reads the header file and the token file again for each pass', async () => {
  const { registry, paused, next } = await startWithNetbox(['a'], [`-token-file=${file('token', 'old')}`]);
  await paused();
  file('token', 'new');
  await next();
  expect(registry.requests.at(-1).headers['x-consul-token']).toBe('new');
  file('headers', 'Authorization: Token revoked');
  expect(await next()).toEqual([expect.stringContaining('status 403')]);
});

test('a pass that would remove too much fails without any change', async () => {
  const { netbox, paused, next, ids, isReady } = await startWithNetbox(hosts(30));
  await paused();
  netbox.names = ['new'];
  expect(await next()).toEqual([expect.stringContaining('use -max-remove 100%.')]);
  expect([ids().length, await isReady()]).toEqual([30, false]);
});

test('a number in -max-remove does not let a pass replace a small inventory', async () => {
  const { netbox, paused, next, ids } = await startWithNetbox(hosts(8), ['-max-remove=20']);
  await paused();
  netbox.names = ['new'];
  expect([await next(), ids().length]).toEqual([[expect.stringContaining('use -max-remove 100%.')], 8]);
});

test('logs a bad row once, counts it, and outlives a row that it was told to skip', async () => {
  const path = file('rows.csv', `${tableOf(['h1', 'h2'])}Total\n`);
  const { paused, next, ids, metric, isReady } = await start([`-f=${path}`, '-skip-row=Total']);
  const pass = async (names) => {
    file('rows.csv', tableOf(names));
    await next();
    return (await next()).join('\n');
  };
  await paused();
  await next();
  expect(await pass(['h1', '', 'h3'])).toMatch(/WARN.*not applied: .*row 3, column address/);
  expect(await pass(['h1', '', 'h3'])).toBe('');
  expect([ids(), await metric('skipped_rows'), await isReady()]).toEqual([
    ['node-h1', 'node-h2', 'node-h3'],
    1,
    true,
  ]);
  await pass(['h1', 'h3']);
  expect([ids(), await metric('skipped_rows')]).toEqual([['node-h1', 'node-h3'], 0]);
});

test('-prune=false only adds and changes', async () => {
  const { netbox, paused, next, ids } = await startWithNetbox(['a'], ['-prune=false']);
  await paused();
  netbox.names = ['b'];
  await next();
  expect(ids()).toEqual(['node-a', 'node-b']);
});

test('waits for files that are being written, and does not take an emptied one for a removal', async () => {
  const [path, other] = [file('hosts.csv', tableOf(['h1', 'h22'])), file('other.csv', tableOf(['h3']))];
  const { paused, next, ids } = await start([`-f=${path}`, `-f=${other}`]);
  await paused();
  await next();
  const all = ['node-h1', 'node-h22', 'node-h3'];
  expect(ids()).toEqual(all);
  file('hosts.csv', tableOf(['h1', 'h22']).slice(0, -2));
  await next();
  file('hosts.csv', '');
  expect(await next()).toEqual([expect.stringContaining('changed while they were read')]);
  await next();
  expect([(await next()).at(-1), ids()]).toEqual([expect.stringContaining('hosts.csv has no entries'), all]);
  file('hosts.csv', tableOf(['h1']));
  await next();
  await next();
  expect(ids()).toEqual(['node-h1', 'node-h3']);
});

const SILENT = { 'PUT /v1/agent/service/register': () => new Promise(() => undefined) };

test('gives up a request to which the registry never responds, and repeats it', async () => {
  const { registry, clock, paused } = await startWithNetbox(['a'], [], SILENT);
  await eventually(() => registry.writes().length === 1);
  clock.advance(60_000);
  expect((await paused()).at(-1)).toContain('the registry did not respond within 60 s');
  clock.fireNext();
  await eventually(() => registry.writes().length === 2);
});

test('a signal ends a pause at once, and a stalled pass after 5 s, with status 0', async () => {
  const idle = await startWithNetbox(['a']);
  await idle.paused();
  idle.stop.abort();
  expect((await idle.ended).code).toBe(0);
  const stalled = await startWithNetbox(['a'], [], SILENT);
  await eventually(() => stalled.registry.writes().length === 1);
  stalled.stop.abort();
  await stalled.clock.advanceAsync(5000);
  expect(await stalled.ended).toMatchObject({ code: 0, err: expect.not.stringContaining('WARN') });
});

test.each([
  ['hosts.csv', '-every=0s', 'at least 1s'],
  ['hosts.csv', '-every=1m -check', '-check'],
  ['hosts.csv', '-every=1m -skip-row=2', 'row numbers'],
  ['-', '-every=1m', 'standard input'],
  ['hosts.csv', '-listen=127.0.0.1:1', 'needs -every'],
  ['hosts.csv', '-header-file=a', 'needs -f with a URL'],
  ['hosts.csv', '-source-timeout=0s', 'positive'],
])('refuses -f %s with %s', async (name, flags, reason) => {
  expect(await runApply(tableOf(['a']), flags, { name })).toMatchObject({
    code: 1,
    err: expect.stringContaining(reason),
  });
});
