/** Runs one Consul agent until the test has finished. */

import { onTestFinished } from 'vitest';
import { consulFlags, consulMinorVersion } from '../../../../launch/consul.ts';
import { startDevAgent } from '../../../../launch/dev-agent.ts';

/** @returns its URL, and whether it is Consul 1.8 */
export async function startConsul(
  program: string,
  env: Record<string, string> = {},
): Promise<{ url: string; isOld: boolean }> {
  const isOld = consulMinorVersion(program) === 8;
  const peer = await startDevAgent(env, [...consulFlags(program), '-enable-script-checks'], program);
  onTestFinished(async () => void (await peer.process.stop()));
  return { url: peer.url, isOld };
}
