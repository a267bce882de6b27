/**
 * 600 clients upload 500 kB each to members that have 512 MiB. `npm run bench -- uploads` prints the figures.
 *
 * @module-tag default-tier
 */

import { expect, test } from 'vitest';
import { TIER } from '../../tier.ts';
import { type Flood, floodWithUploads, LIMIT_MIB } from './upload-flood.ts';

const FLOODS: Flood[] = [
  { via: 'server', callers: 600, isEnforced: true },
  { via: 'client', callers: 600 },
  { via: 'gateway', callers: 600 },
];
if (TIER === 'all')
  FLOODS.push(
    { via: 'server' },
    { via: 'server', callers: 600, servers: 3, isSecured: true, isEnforced: true },
  );

test.runIf(process.platform === 'linux').each(FLOODS)(
  'every member stays within its limit, and serves another caller: %j',
  { timeout: 600_000 },
  async (flood) => {
    const { bystander, peakMib, uploads } = await floodWithUploads({ rounds: 1, ...flood });
    for (const [member, mib] of Object.entries(peakMib))
      expect.soft(mib, member).toBeLessThanOrEqual(LIMIT_MIB);
    expect(Object.keys(bystander)).toEqual(['200']);
    expect(uploads).toEqual({ 200: 600 });
  },
);
