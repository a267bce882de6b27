import { expect, test } from 'vitest';
import { CallerTable } from '../../shared/callers/caller-table.ts';
import { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { noKnownServers } from '../../shared/errors.ts';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { TRUSTED } from '../acl/caller.ts';
import { createRemoteTokens } from '../acl/remote-tokens.ts';
import { DEFAULT_CONFIG } from '../config/testing/default-config.ts';
import { reportConsumers } from './consumer-reports.ts';

test("a lookup during an outage is reported with its token's accessor, not with the placeholder", async () => {
  const env = simulatedEnv(1);
  const fetchToken = () => Promise.reject(noKnownServers());
  let resolve = createRemoteTokens({
    ...DEFAULT_CONFIG.acl,
    fetchToken,
    clock: env.clock,
    log: silentLogger,
  });
  const accessors = [];
  const write = async (_, { report }) =>
    accessors.push(...report.counts.lookups.map(({ accessor }) => accessor));
  const core = { backend: { write }, callers: (secret) => resolve(secret) };
  const counter = new LookupCounter(env.clock);
  counter.count(
    { kind: 'service', name: 'web', datacenter: '' },
    { protocol: 'http', address: '', token: 't' },
  );
  const reports = reportConsumers(counter, { config: DEFAULT_CONFIG, env, log: silentLogger }, core, {});
  await env.clock.advanceAsync(60_000);
  resolve = () => ({ ...TRUSTED, accessor: 'real' });
  await env.clock.advanceAsync(60_000);
  reports.cancel();
  expect(accessors).toEqual(['real']);
});

test('callers are reported without their secrets', async () => {
  const env = simulatedEnv(1);
  const sent = [];
  const write = async (_, { report }) => {
    sent.push(report.counts.callers?.busiest);
  };
  const callerTable = new CallerTable(env.clock);
  callerTable.count('secret', '10.0.0.9', 5, 70);
  const core = { backend: { write }, callers: () => ({ ...TRUSTED, accessor: 'a1' }), callerTable };
  reportConsumers(new LookupCounter(env.clock), { config: DEFAULT_CONFIG, env, log: silentLogger }, core, {});
  await env.clock.advanceAsync(30_000);
  expect(sent).toEqual([
    [{ accessor: 'a1', address: '10.0.0.9', requests: 5, bytes: 70, delayed: 0, watchers: 0 }],
  ]);
});

test('an agent that counts no lookups reports its clock and callers, and claims no lookups', async () => {
  const env = simulatedEnv(1);
  const sent = [];
  const write = async (_, { report }) => {
    sent.push(report);
  };
  const config = { ...DEFAULT_CONFIG, consumerReportIntervalMs: 0 };
  const core = { backend: { write }, callerTable: new CallerTable(env.clock) };
  reportConsumers(undefined, { config, env, log: silentLogger }, core, {});
  await env.clock.advanceAsync(30_000);
  expect(sent).toMatchObject([{ wallMs: expect.any(Number), counts: { callers: { busiest: [] } } }]);
  expect(sent[0].counts).not.toHaveProperty('lookups');
});
