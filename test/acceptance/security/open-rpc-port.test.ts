/** Servers with default-deny ACLs, hand-written flags and an RPC port on all addresses. They run in this process. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts, portFlags } from '../../../launch/programs.ts';
import { createAgent } from '../../../node/agent/agent.ts';
import { createMonitorSink } from '../../../node/agent/logging/monitor-sink.ts';
import { buildConfig, realHostFacts } from '../../../node/config/config.ts';
import { parseFlags } from '../../../node/config/flags.ts';
import { AGENT_FLAGS, loadConfig } from '../../../node/config/load.ts';
import { realEnv } from '../../../shared/env.ts';
import { createLogger, formatLogLine } from '../../../shared/log.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';

const TOKEN = '00000000-0000-4000-8000-000000000100';
const DENY = `-hcl=acl { enabled = true, default_policy = "deny", tokens { initial_management = "${TOKEN}", agent = "${TOKEN}" } }`;
const UNVERIFIED = '-hcl=encrypt_verify_incoming = false';
const REMEDY = 'Set encrypt_verify_incoming = false';

async function site() {
  const [folder, ports] = [temporaryFolder(), await freePorts(2)];
  const running = new Set();
  const stop = async (agent) => running.delete(agent) && (await agent.shutdown());
  onTestFinished(async () => {
    for (const agent of running) await stop(agent);
    rmSync(folder.path, { recursive: true });
  });
  const start = async (index: number, ...more: string[]) => {
    const flags = [
      ...['-server', `-node=s${index}`, `-data-dir=${join(folder.path, String(index))}`],
      ...[...portFlags(ports(index), '0.0.0.0'), '-advertise=127.0.0.1'],
      '-hcl=performance { raft_multiplier = 1 }',
      ...more,
    ];
    const config = buildConfig(loadConfig(parseFlags(flags, AGENT_FLAGS)), realHostFacts());
    const lines: string[] = [];
    const sink = { wants: () => true, write: (record) => lines.push(formatLogLine(record)) };
    const log = createLogger('agent', [sink], Date.now);
    const onFatal = (error) => expect.soft(error).toBeUndefined();
    const agent = await createAgent({ config, env: realEnv, log, monitor: createMonitorSink(), onFatal });
    running.add(agent);
    await agent.start().catch(async (error) => {
      await stop(agent);
      throw error;
    });
    return { lines, stop: () => stop(agent) };
  };
  const call = (path, body?) =>
    requestText(`http://127.0.0.1:${ports(0).http}/v1/${path}`, {
      token: TOKEN,
      body,
      headers: { Connection: 'close' },
    });
  const peers = async () => JSON.parse(await call('operator/raft/configuration')).Servers.length;
  return { start, call, peers, joining: `-retry-join=127.0.0.1:${ports(0).serfLan}` };
}

test('a server works alone, and does not replicate to one that joins', async () => {
  const { call, joining, peers, start } = await site();
  const { lines } = await start(0, '-bootstrap', DENY);
  await eventually(() => call('kv/secret', 'value'));
  await start(1, joining);
  await eventually(() => lines.some((line) => line.includes(REMEDY) && line.includes('server=s1')));
  expect(await peers()).toBe(1);
});

test('a server that expects peers starts only with a key, which may be in its keyring alone', async () => {
  const { start } = await site();
  await expect(start(0, '-bootstrap-expect=3', DENY)).rejects.toThrow(REMEDY);
  await (await start(0, '-bootstrap-expect=3', DENY, `-encrypt=${btoa('k'.repeat(32))}`)).stop();
  await expect(start(0, '-bootstrap-expect=3', DENY)).resolves.toBeDefined();
});

test('servers replicate with encrypt_verify_incoming = false, and do not restart without it', async () => {
  const { joining, peers, start } = await site();
  const first = await start(0, '-bootstrap', DENY, UNVERIFIED);
  await start(1, joining, DENY, UNVERIFIED);
  await eventually(async () => (await peers()) === 2);
  await first.stop();
  await expect(start(0, DENY)).rejects.toThrow(REMEDY);
});
