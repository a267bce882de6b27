import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterEach, expect, test } from 'vitest';
import { isPosix, reportedMode } from '../../../shared/testing/platform.ts';
import { stateWithKeys } from '../../agent/testing/snapshot-state.ts';
import { type FakeAgent, startFakeAgent } from '../testing/fake-agent.ts';
import { runCli } from '../testing/run-cli.ts';
import { snapshotArchive } from '../testing/snapshot-archive.ts';

const folder = mkdtempSync(join(tmpdir(), 'snapshot-test-'));
let agent: FakeAgent | undefined;

afterEach(async () => {
  await agent?.close();
  agent = undefined;
});

function file(name: string, content: Buffer | string): string {
  const path = join(folder, name);
  writeFileSync(path, content);
  return path;
}

test('inspect prints the metadata even if the state is in a foreign format', async () => {
  const path = file('whole.snap', snapshotArchive());
  const { code, err, out } = await runCli(['snapshot', 'inspect', path]);
  expect([code, out.split('\n').slice(0, 6)]).toEqual([
    0,
    [
      ' ID           2-16-1795244668762',
      ' Size         5374',
      ' Index        16',
      ' Term         2',
      ' Version      1',
      '',
    ],
  ]);
  expect(err).toMatch(/^The state in it cannot be read: /);
});

test('inspect recognizes a snapshot of Consul, and prints no sizes for it', async () => {
  const state = Buffer.from('\x81\xa9LastIndex\x10', 'latin1');
  const { code, err, out } = await runCli([
    'snapshot',
    'inspect',
    file('consul.snap', snapshotArchive({ state })),
  ]);
  expect([code, err]).toEqual([0, expect.stringMatching(/^HashiCorp Consul made this snapshot/)]);
  expect(out).toMatch(/ Version +1\n$/);
});

test('inspect prints sizes by record type and by key prefix', async () => {
  const state = await stateWithKeys(['app/a/1', 'app/a/2', 'app/b', 'other']);
  const path = file('own.snap', snapshotArchive({ state }));
  const { err, out } = await runCli(['snapshot', 'inspect', '-kvdetails', '-kvfilter=app/', path]);
  expect([err, out.split('\n').slice(6)]).toEqual([
    '',
    [
      ' Type       Count      Size',
      ' ----       ----       ----',
      ' KVS        4          4KB',
      ' ----       ----       ----',
      ' Total                 4KB',
      '',
      ' Key Name      Count      Size',
      ' ----          ----       ----',
      ' app/a         2          2KB',
      ' app/b         1          1015B',
      ' ----          ----       ----',
      ' Total                    3KB',
      '',
    ],
  ]);
  const json = JSON.parse((await runCli(['snapshot', 'inspect', '-format=json', path])).out);
  expect(json.Stats[0]).toEqual({ Name: 'KVS', Sum: expect.any(Number), Count: 4 });
});

test('verify restores a file in memory and prints its contents or the error', async () => {
  const path = file('good.snap', snapshotArchive({ state: await stateWithKeys(['a', 'b']) }));
  const { code, out } = await runCli(['snapshot', 'verify', path]);
  expect([code, out]).toEqual([0, expect.stringContaining('can be restored, to index 16')]);
  expect(out).toMatch(/^Keys +2$/m);
  const foreign = await runCli(['snapshot', 'verify', file('foreign.snap', snapshotArchive())]);
  expect([foreign.code, foreign.err]).toEqual([1, expect.stringMatching(/^Error verifying snapshot: /)]);
  const cut = file('cut.snap', snapshotArchive().subarray(0, 100));
  expect((await runCli(['snapshot', 'verify', cut])).err).toContain('unexpected EOF');
});

const whole = snapshotArchive();
const wrongSums = `${'0'.repeat(64)}  meta.json\n${'0'.repeat(64)}  state.bin\n`;
test.each<[string, Buffer | string, string]>([
  ['junk', 'junk', 'failed to decompress snapshot: unexpected EOF'],
  ['nothing', '', 'failed to decompress snapshot: EOF'],
  ['another format', 'this is not gzip at all', 'failed to decompress snapshot: gzip: invalid header'],
  [
    'half of it',
    whole.subarray(0, whole.length / 2),
    'failed to read snapshot file: failed reading snapshot: unexpected EOF',
  ],
  [
    'no tar',
    gzipSync(Buffer.alloc(600, 'x')),
    'failed to read snapshot file: failed reading snapshot: archive/tar: invalid tar header',
  ],
  [
    'an empty tar',
    gzipSync(Buffer.alloc(1024)),
    'failed to read snapshot file: failed checking integrity of snapshot: file missing for "meta.json"',
  ],
  [
    'other digests',
    snapshotArchive({ sums: wrongSums }),
    'failed to read snapshot file: failed checking integrity of snapshot: hash check failed for "meta.json"',
  ],
  [
    'a file too many',
    snapshotArchive({ extra: 'evil' }),
    'failed to read snapshot file: unexpected file "evil" in snapshot',
  ],
])('inspect refuses %s', async (name, content, text) => {
  const path = file(`${name.replaceAll(' ', '-')}.snap`, content);
  expect(await runCli(['snapshot', 'inspect', path])).toEqual({
    code: 1,
    out: '',
    err: `Error reading snapshot: ${text}\n`,
  });
});

test('detects a flipped byte in the state', async () => {
  const state = Buffer.alloc(300_000, 'state');
  const good = snapshotArchive({ state });
  expect((await runCli(['snapshot', 'inspect', file('big.snap', good)])).code).toBe(0);
  const flipped = Buffer.from(state);
  flipped[150_000] = 0;
  const { createHash } = await import('node:crypto');
  const digest = (content: string | Buffer) => createHash('sha256').update(content).digest('hex');
  const meta = `${JSON.stringify({ Version: 1, ID: '', Index: 1, Term: 1, Size: state.length })}\n`;
  const sums = `${digest(meta)}  meta.json\n${digest(state)}  state.bin\n`;
  const bad = snapshotArchive({ meta, state: flipped, sums });
  expect((await runCli(['snapshot', 'inspect', file('bad.snap', bad)])).err).toContain(
    'hash check failed for "state.bin"',
  );
});

test('save writes a verified, owner-only file', async () => {
  agent = await startFakeAgent({
    'GET /v1/snapshot': { body: snapshotArchive(), headers: { 'X-Consul-Index': '17' } },
  });
  const path = join(folder, 'saved.snap');
  expect(await runCli(['snapshot', 'save', '-stale', '-datacenter=dc2', path], agent)).toEqual({
    code: 0,
    out: 'Saved and verified snapshot to index 17\n',
    err: '',
  });
  expect(readFileSync(path)).toEqual(snapshotArchive());
  expect(statSync(path).mode & 0o777).toBe(reportedMode(0o600));
  expect(existsSync(`${path}.unverified`)).toBe(false);
  const query = agent.requests.at(-1)?.query;
  expect([query?.get('dc'), query?.has('stale')]).toEqual(['dc2', true]);
});

test('save discards a snapshot that fails verification', async () => {
  agent = await startFakeAgent({ 'GET /v1/snapshot': { body: 'junk' } });
  const path = join(folder, 'kept.snap');
  writeFileSync(path, 'the one before');
  expect(await runCli(['snapshot', 'save', path], agent)).toEqual({
    code: 1,
    out: '',
    err: 'Error verifying snapshot file: failed to decompress snapshot: unexpected EOF\n',
  });
  expect(readFileSync(path, 'utf8')).toBe('the one before');
  expect(existsSync(`${path}.unverified`)).toBe(false);
});

test('save says which step failed', async () => {
  agent = await startFakeAgent({ 'GET /v1/snapshot': { status: 500, body: 'No cluster leader' } });
  const path = join(folder, 'nowhere', 'x.snap');
  expect((await runCli(['snapshot', 'save', path], agent)).err).toBe(
    'Error saving snapshot: Unexpected response code: 500 (No cluster leader)\n',
  );
  await agent.close();
  agent = await startFakeAgent({ 'GET /v1/snapshot': { body: snapshotArchive() } });
  expect((await runCli(['snapshot', 'save', path], agent)).err).toBe(
    `Error writing unverified snapshot file: open ${path}.unverified: no such file or directory\n`,
  );
});

test('restore sends the file as it is', async () => {
  agent = await startFakeAgent({ 'PUT /v1/snapshot': {} });
  const content = snapshotArchive({ state: Buffer.alloc(200_000, 'ab') });
  const path = file('restore.snap', content);
  expect(await runCli(['snapshot', 'restore', path], agent)).toEqual({
    code: 0,
    out: 'Restored snapshot\n',
    err: '',
  });
  expect(agent.requests.at(-1)?.body).toEqual(content);
});

test('requires the file argument and reports a missing file', async () => {
  const path = join(folder, 'none.snap');
  const text = `Error opening snapshot file: open ${path}: no such file or directory\n`;
  expect(await runCli(['snapshot', 'restore', path])).toEqual({ code: 1, out: '', err: text });
  expect(await runCli(['snapshot', 'inspect', path])).toEqual({ code: 1, out: '', err: text });
  for (const command of ['save', 'restore', 'inspect']) {
    expect((await runCli(['snapshot', command])).err).toBe('Missing FILE argument\n');
    expect((await runCli(['snapshot', command, 'a', 'b'])).err).toBe(
      'Too many arguments (expected 1, got 2)\n',
    );
  }
});

test('save closes the response when the file cannot be written', async () => {
  agent = await startFakeAgent({ 'GET /v1/snapshot': { body: 'begin', staysOpen: true } });
  const path = join(folder, 'missing', 'x');
  const run = await runCli(['snapshot', 'save', path], { address: agent.address });
  expect(run.err).toBe(
    `Error writing unverified snapshot file: open ${path}.unverified: no such file or directory\n`,
  );
  await expect.poll(() => agent?.open.size).toBe(0);
});

test('"-" is standard output or input, and messages go to standard error', async () => {
  const body = snapshotArchive({ state: await stateWithKeys(['a']) });
  agent = await startFakeAgent({
    'GET /v1/snapshot': { body },
    'PUT /v1/snapshot': { headers: { 'X-Proconsul-Warning': 'a token is missing' } },
  });
  const options = { address: agent.address, stdin: undefined };
  const onBytes = (bytes) => Object.assign(options, { stdin: bytes });
  expect(await runCli(['snapshot', 'save', '-'], { ...options, onBytes })).toMatchObject({
    code: 0,
    err: 'Verified snapshot to index 16\n',
  });
  expect((await runCli(['snapshot', 'verify', '-'], options)).out).toMatch(/^Keys +1$/m);
  expect((await runCli(['snapshot', 'inspect', '-'], options)).out).toMatch(/^ KVS +1 /m);
  expect(await runCli(['snapshot', 'restore', '-'], options)).toEqual({
    code: 0,
    out: 'Restored snapshot\n',
    err: 'Warning: a token is missing\n',
  });
  expect(agent.requests.at(-1)?.body).toEqual(body);
});

test.each([
  ['unexpected EOF', [], false],
  ['A terminal would damage', [], true],
  ['needs the name of a regular file', ['-append-filename=dc'], false],
])('save writes nothing to standard output after the error "%s"', async (text, flags, isOutTerminal) => {
  agent = await startFakeAgent({ 'GET /v1/snapshot': { body: whole.subarray(0, 200) } });
  const run = await runCli(['snapshot', 'save', ...flags, '-'], { address: agent.address, isOutTerminal });
  expect(run).toEqual({ code: 1, out: '', err: expect.stringContaining(text) });
});

test.runIf(isPosix)('save writes to a named pipe instead of replacing it', async () => {
  agent = await startFakeAgent({ 'GET /v1/snapshot': { body: whole } });
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  const [bytes, { code }] = await Promise.all([readFile(path), runCli(['snapshot', 'save', path], agent)]);
  expect([bytes, code, statSync(path).isFIFO()]).toEqual([whole, 0, true]);
});
