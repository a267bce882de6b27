/**
 * Empties, truncates and deletes each file of a sole server's data directory in turn. The agent starts with its data, or
 * names the file and a remedy that the test follows, and `storage check` agrees. The agents run in this process.
 */

import { execSync } from 'node:child_process';
import {
  cpSync,
  globSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { freePorts } from '../../../launch/programs.ts';
import { createAgent } from '../../../node/agent/agent.ts';
import { createMonitorSink } from '../../../node/agent/logging/monitor-sink.ts';
import { runCli } from '../../../node/cli/testing/run-cli.ts';
import { buildConfig, realHostFacts } from '../../../node/config/config.ts';
import { parseFlags } from '../../../node/config/flags.ts';
import { AGENT_FLAGS, loadConfig } from '../../../node/config/load.ts';
import { decodeRecord } from '../../../node/rpc/identity/identity-store.ts';
import { realEnv } from '../../../shared/env.ts';
import { createLogger, formatLogLine } from '../../../shared/log.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';

const TOKEN = '00000000-0000-4000-8000-000000000100';
const WEB = { Name: 'web', Check: { CheckID: 'alive', TTL: '1h' } };
const folder = temporaryFolder();
const [dataDir, original, backup] = ['data', 'original', 'backup.snap'].map((name) =>
  join(folder.path, name),
);
const ports = (await freePorts(1))(0);
afterAll(() => rmSync(folder.path, { recursive: true }));

const cli = (...args) =>
  runCli(args, { address: `127.0.0.1:${ports.http}`, env: { CONSUL_HTTP_TOKEN: TOKEN } });
const check = () => cli('operator', 'storage', 'check', `-data-dir=${dataDir}`);
const call = (path, body?) =>
  requestText(`http://127.0.0.1:${ports.http}/v1/${path}`, {
    token: TOKEN,
    body,
    headers: { Connection: 'close' },
  });

/** Runs `use` once the agent leads. @returns the error that prevented its start, and its log */
async function withAgent(use, hcl = '') {
  const flags = [
    ...[
      '-server',
      '-bootstrap',
      '-node=sole',
      '-bind=127.0.0.1',
      `-data-dir=${dataDir}`,
      `-encrypt=${btoa('k'.repeat(32))}`,
    ],
    `-hcl=ports { http = ${ports.http}, dns = -1, server = ${ports.server}, serf_lan = ${ports.serfLan}, serf_wan = ${ports.serfWan} }`,
    `-hcl=acl { enabled = true, default_policy = "deny", enable_token_persistence = true, tokens { initial_management = "${TOKEN}" } }`,
    `-hcl=performance { raft_multiplier = 1 } ${hcl}`,
  ];
  const config = buildConfig(loadConfig(parseFlags(flags, AGENT_FLAGS)), realHostFacts());
  const lines: string[] = [];
  const log = createLogger(
    'agent',
    [{ wants: (level) => level === 'ERROR', write: (record) => lines.push(formatLogLine(record)) }],
    Date.now,
  );
  const onFatal = (error) => expect.soft(error).toBeUndefined();
  let agent: Awaited<ReturnType<typeof createAgent>> | undefined;
  try {
    try {
      agent = await createAgent({ config, env: realEnv, log, monitor: createMonitorSink(), onFatal });
      await agent.start();
    } catch (error) {
      return { refusal: error.message, log: lines.join('\n') };
    }
    await eventually(() => call('kv/started', 'yes'));
    await use();
    return { log: lines.join('\n') };
  } finally {
    await agent?.shutdown();
  }
}

const DAMAGE = {
  emptied: (path) => truncateSync(path, 0),
  truncated: (path) => truncateSync(path, Math.floor(statSync(path).size / 2)),
  deleted: (path) => rmSync(path),
};
const filesOf = (pattern) =>
  globSync(pattern, { cwd: original })
    .filter((path) => statSync(join(original, path)).isFile())
    .sort();
const identityIn = (root) => decodeRecord(readFileSync(join(root, 'raft/cluster.json'), 'utf8')).identity;
const expectKeys = async (...keys) =>
  expect(JSON.parse(await call('kv/?keys'))).toEqual(expect.arrayContaining(keys));

/** Does what the message says for a server without peers. @returns the keys that must then exist */
async function follow(refusal, path) {
  const command = /with: (.*)$/.exec(refusal)?.[1];
  if (command?.startsWith('proconsul')) {
    expect(await cli(...command.split(' ').slice(1))).toMatchObject({ code: 0, err: '' });
    return filesOf('raft/snapshots/*/*').length > 0 ? ['early'] : [];
  }
  if (command !== undefined) execSync(command);
  else if (/delete it/i.test(refusal)) rmSync(path);
  else {
    expect(refusal).toContain(
      'move the raft directory away, start the server and run `proconsul snapshot restore`',
    );
    renameSync(join(dataDir, 'raft'), join(dataDir, 'damaged'));
    await withAgent(async () => expect((await cli('snapshot', 'restore', backup)).code).toBe(0));
  }
  return ['early', 'late'];
}

describe.each([
  ['with a snapshot', '**', 'raft_snapshot_threshold = 1 raft_snapshot_interval = "100ms"'],
  ['without a snapshot', 'raft/*.wal', ''],
])('%s', (_, pattern, snapshotSettings) => {
  beforeAll(async () => {
    for (const path of [dataDir, original]) rmSync(path, { recursive: true, force: true });
    const fill = async () => {
      await call('agent/token/agent', { Token: TOKEN });
      await call('agent/service/register', WEB);
      await call('agent/check/pass/alive', '');
      await call('kv/early', '1');
      const raftIndex = async (name) => Number(JSON.parse(await call('agent/self')).Stats.raft[name]);
      const applied = await raftIndex('applied_index');
      if (snapshotSettings) await eventually(async () => (await raftIndex('last_snapshot_index')) >= applied);
    };
    expect((await withAgent(fill, snapshotSettings)).refusal).toBeUndefined();
    await withAgent(async () => {
      await call('kv/late', '1');
      await cli('snapshot', 'save', backup);
    });
    expect((await check()).code).toBe(0);
    renameSync(dataDir, original);
  });

  test('the raft directory deleted', async () => {
    rmSync(dataDir, { recursive: true, force: true });
    cpSync(original, dataDir, { recursive: true });
    rmSync(join(dataDir, 'raft'), { recursive: true });
    expect((await check()).out).toMatch(/^raft: damaged: is missing.*snapshot restore/m);
    const { log } = await withAgent(async () => {
      await cli('snapshot', 'restore', backup);
      await expectKeys('early', 'late');
    });
    expect(log).toMatch(/is missing: file=\S+raft .*snapshot restore/);
    expect((await check()).code).toBe(0);
  });

  if (pattern === '**')
    test('a deleted check is critical until it is deregistered', async () => {
      rmSync(dataDir, { recursive: true, force: true });
      cpSync(original, dataDir, { recursive: true });
      const shows = (text) =>
        eventually(async () => (await call('health/state/critical')).includes(text), text);
      await withAgent(async () => {
        await call('agent/check/pass/alive', '');
        await eventually(async () => (await call('health/state/passing')).includes('alive'));
      });
      rmSync(join(dataDir, 'checks'), { recursive: true });
      for (const isLast of [false, true])
        await withAgent(async () => {
          await shows('is missing');
          expect(await call('agent/checks')).toContain('Lost check');
          if (isLast) await call('agent/check/deregister/alive', '');
        });
      expect((await check()).code).toBe(0);
    });

  if (pattern === '**')
    test('a damaged check is critical without the manifest too', async () => {
      rmSync(dataDir, { recursive: true, force: true });
      cpSync(original, dataDir, { recursive: true });
      rmSync(join(dataDir, 'manifest'));
      for (const file of filesOf('checks/*')) writeFileSync(join(dataDir, file), '{');
      await withAgent(async () => {
        await eventually(async () => /"alive".*is damaged/.test(await call('health/state/critical')));
        await call('agent/check/deregister/alive', '');
      });
      expect((await check()).code).toBe(0);
    });

  test.each(Object.keys(DAMAGE))('each file %s', { timeout: 600_000 }, async (damage) => {
    expect(filesOf(pattern)).toContain('raft/log-0000000000000001.wal');
    for (const file of filesOf(pattern)) {
      rmSync(dataDir, { recursive: true, force: true });
      cpSync(original, dataDir, { recursive: true });
      const path = join(dataDir, file);
      DAMAGE[damage](path);
      const name = file.replace(/0+1\.wal$/, '');
      const verdict = await check();
      let checks = '';
      const { refusal, log } = await withAgent(async () => {
        await expectKeys('early', 'late');
        checks = await call('agent/checks');
        if (/^checks\/(?!state)/.test(file) && damage !== 'deleted')
          await eventually(async () => (await call('health/state/critical')).includes(file));
        if (/^(?:services|checks)/.test(file)) await call('agent/service/register', WEB);
        if (file === 'acl-tokens.json') await call('agent/token/agent', { Token: TOKEN });
      });
      if (file === 'raft/cluster.json' && damage === 'deleted')
        expect(identityIn(dataDir)).toEqual(identityIn(original));
      if (file.startsWith('raft/snapshots/')) {
        expect(refusal).toBeUndefined();
        expect(verdict.out).toMatch(
          new RegExp(`^${file}: damaged.*nothing is lost.*delete its directory`, 'm'),
        );
        rmSync(dirname(path), { recursive: true });
        expect((await check()).code, file).toBe(0);
        continue;
      }
      const isOwnFile = /^(?:services\/|checks\/(?!state)|acl-tokens|serf.*keyring)/.test(file);
      const isReported = refusal !== undefined || isOwnFile;
      expect(verdict.code === 2, `${file}\n${refusal}\n${verdict.out}`).toBe(isReported);
      if (!isOwnFile && !isReported) expect(checks, file).toContain('alive');
      if (!isReported) continue;
      expect(verdict.out).toMatch(new RegExp(`^${name}\\S*: damaged`, 'm'));
      expect(refusal ?? log, file).toMatch(new RegExp(refusal ? name : `${name}.*remedy=`));
      if (refusal === undefined) {
        expect((await check()).code, file).toBe(0);
        continue;
      }
      expect((await withAgent(() => {})).refusal, `${file}: the second start`).toBeDefined();
      const keys = await follow(refusal, path);
      expect((await withAgent(() => expectKeys(...keys))).refusal, file).toBeUndefined();
      expect((await check()).code, file).toBe(0);
    }
  });
});
