import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { recordLastSeen, refuseOldServer } from './rejoin-age.ts';

const HOUR_MS = 3_600_000;
const folder = mkdtempSync(join(tmpdir(), 'rejoin-'));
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
