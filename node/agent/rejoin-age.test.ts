import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { DEFAULT_CONFIG } from '../config/testing/default-config.ts';
import { recordLastSeen, refuseOldServer } from './rejoin-age.ts';

const HOUR_MS = 3_600_000;
const YEAR_MS = 8760 * HOUR_MS;
let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'rejoin-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

test('a server that was offline for too long refuses to start', async () => {
  const { clock } = simulatedEnv(1);
  const start = () => refuseOldServer(folder, 2 * HOUR_MS, clock);
  start();
  await recordLastSeen(folder, clock, silentLogger)();
  clock.advance(2 * HOUR_MS);
  start();
  clock.advance(1000);
  expect(start).toThrow('server_rejoin_age_max (2h0m0s)');
  writeFileSync(join(folder, 'server_metadata.json'), '{"last_');
  start();
});

test('by default a server starts after any time off', async () => {
  const { clock } = simulatedEnv(1);
  await recordLastSeen(folder, clock, silentLogger)();
  clock.advance(12 * YEAR_MS);
  expect(() => refuseOldServer(folder, DEFAULT_CONFIG.serverRejoinAgeMaxMs, clock)).not.toThrow();
});

test('a corrected clock is recorded within a second, so a crash does not look like a long downtime', async () => {
  const { clock } = simulatedEnv(1);
  const recorded = () => {
    const seconds = String(clock.nowMs() / 1000);
    return eventually(() => readFileSync(join(folder, 'server_metadata.json'), 'utf8').includes(seconds));
  };
  const stop = recordLastSeen(folder, clock, silentLogger);
  await recorded();
  clock.jump(YEAR_MS);
  clock.advance(1000);
  await recorded();
  expect(() => refuseOldServer(folder, 2 * HOUR_MS, clock)).not.toThrow();
  await stop();
});
