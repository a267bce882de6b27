/** The switch for V8 tuning, in the built programs. */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';

/** The tag depends on V8's flags. */
const REPORT_FLAGS = `import { cachedDataVersionTag as tag } from "node:v8";
  const before = tag();
  process.on("exit", () => tag() !== before && console.log("flags changed"));`;

test.each([
  ['', true],
  ['false', false],
])('with PROCONSUL_V8_TUNING=%j, agents and gateways set flags: %s', async (PROCONSUL_V8_TUNING, isTuned) => {
  const preload = `--import=data:text/javascript,${encodeURIComponent(REPORT_FLAGS)}`;
  await using cluster = await startCluster({
    servers: 1,
    env: { PROCONSUL_V8_TUNING, NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} ${preload}` },
    gatewayEnv: { GATEWAY_PROCESSES: '2' },
  });
  for (const member of cluster.processes().reverse()) {
    await member.stop();
    expect(member.output().includes('flags changed')).toBe(isTuned);
    expect(member.output().match(/V8 tuning is skipped/g) ?? []).toHaveLength(isTuned ? 0 : 1);
  }
});
