/** Kills and pauses leaders under write load. Gateway clients see no errors and no write is applied twice. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { pace } from '../../timing.ts';
import { startSecuredCluster, useSecuredCluster } from '../security.ts';

useSecuredCluster();

const WRITERS = 6;
const FAULTS_EACH = 2;
const ROUNDS_BETWEEN = 30;
/** Reduces the load between faults, while a server rejoins and regains its vote. */
const RECOVERY_PAUSE_MS = 500;

/** SIGKILL resets the leader's connections immediately; SIGSTOP leaves them open and unresponsive. */
const FAULTS: readonly (readonly [name: string, strike: InjectFault, mend: Recover])[] = [
  ['kill -9', (leader) => leader.process.stop('SIGKILL'), (leader) => leader.start()],
  ['SIGSTOP', (leader) => leader.process.kill('SIGSTOP'), (leader) => leader.process.kill('SIGCONT')],
];
type InjectFault = (leader: AgentMember) => Promise<void> | void;
type Recover = (leader: AgentMember) => void;

let pool: LocalCluster;
let gateway: string;

beforeAll(async () => {
  // On a busy machine an election may exceed the default retry deadline.
  const gatewayEnv = { GATEWAY_RETRY_DEADLINE: '2m' };
  pool = await startSecuredCluster({ servers: 3, gatewayEnv });
  gateway = pool.firstGateway.url;
});
afterAll(() => pool?.stop());

interface Entry {
  readonly ModifyIndex: number;
  readonly Value: string;
}

const send = (method: string, path: string, body?: string) => requestText(gateway + path, { method, body });

const entryOf = async (key: string) => (JSON.parse(await send('GET', `/v1/kv/${key}`)) as Entry[])[0];

/**
 * Performs writes that reveal being applied twice: a check-and-set would fail, a key's index would differ
 * from its transaction's result, and a session would be listed twice.
 */
async function round(writer: string, turn: number, index: number): Promise<number> {
  const key = `counter-${writer}`;
  const response = await send('PUT', `/v1/kv/${key}?cas=${index}`, String(turn));
  if (response !== 'true') throw new Error(`${key} was changed unexpectedly at ${index}`);
  const log = `log-${writer}-${turn}`;
  const ops = [{ KV: { Verb: 'set', Key: log, Value: '' } }];
  const { Results } = JSON.parse(await send('PUT', '/v1/txn', JSON.stringify(ops))) as {
    Results: { KV: Entry }[];
  };
  const reported = Results[0]?.KV.ModifyIndex;
  const stored = (await entryOf(log))?.ModifyIndex;
  if (reported !== stored) throw new Error(`${log} was written at ${reported} and again at ${stored}`);
  await send('PUT', '/v1/session/create', JSON.stringify({ Name: log, TTL: '60s' }));
  await send('PUT', `/v1/kv/plain-${writer}`, String(turn));
  await send('DELETE', `/v1/kv/${log}`);
  return (await entryOf(key))?.ModifyIndex ?? 0;
}

async function leaderOf(): Promise<AgentMember> {
  const address = await eventually(() => fetchJson<string>(`${gateway}/v1/status/leader`), 'a leader');
  const leader = pool.agents.find(({ ports }) => address === `127.0.0.1:${ports.server}`);
  if (leader === undefined) throw new Error(`no agent listens on ${address}`);
  return leader;
}

test.each(FAULTS)('%s of the leader under write load', async (name, inject, recover) => {
  let isOver = false;
  let isRecovering = false;
  const errors: string[] = [];
  const done = { rounds: 0 };
  const acknowledgedMs: number[] = [];
  const writers = Array.from({ length: WRITERS }, async (_, number) => {
    const writer = `${name.replace(/\W/g, '')}-${number}`;
    let index = 0;
    let turns = 0;
    while (!isOver) {
      try {
        index = await round(writer, turns, index);
        turns++;
        done.rounds++;
        acknowledgedMs.push(performance.now());
        if (isRecovering) await pace(RECOVERY_PAUSE_MS);
      } catch (error) {
        errors.push(String(error));
        break;
      }
    }
    return { writer, turns };
  });
  for (let fault = 0; fault < FAULTS_EACH; fault++) {
    const before = done.rounds;
    await eventually(async () => done.rounds > before + ROUNDS_BETWEEN, 'writes');
    const leader = await leaderOf();
    await inject(leader);
    const struck = done.rounds;
    await eventually(
      async () => done.rounds > struck + ROUNDS_BETWEEN || errors.length > 0,
      'writes after the fault',
    );
    recover(leader);
    isRecovering = true;
    await pool.waitUntilReady();
    isRecovering = false;
  }
  isOver = true;
  const ended = await Promise.all(writers);
  expect(errors).toEqual([]);
  for (const { writer, turns } of ended) {
    const entry = await entryOf(`counter-${writer}`);
    expect(Buffer.from(entry?.Value ?? '', 'base64').toString()).toBe(String(turns - 1));
  }
  const sessions = JSON.parse(await send('GET', '/v1/session/list')) as { Name: string }[];
  const names = sessions.map(({ Name }) => Name);
  expect(names.length).toBe(new Set(names).size);
  const gaps = acknowledgedMs.map((at, i) => at - (acknowledgedMs[i - 1] ?? at));
  process.stderr.write(
    `${name}: ${done.rounds} rounds, longest gap between any two ${Math.round(Math.max(...gaps))} ms\n`,
  );
  const metrics = await (await fetch(`${gateway}/metrics`)).text();
  expect(metrics).toMatch(/proconsul_gateway_retries_total\{after="\w[\w-]*"\} \d/);
});
