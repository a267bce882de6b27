import { expect, test } from 'vitest';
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
  const write = async (_, { report }) => accessors.push(...report.lookups.map(({ accessor }) => accessor));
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
