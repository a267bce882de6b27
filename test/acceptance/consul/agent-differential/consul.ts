/** Runs one Consul agent until the test has finished. */

import { execFileSync } from 'node:child_process';
import { onTestFinished } from 'vitest';
import { startDevAgent } from '../../../../launch/dev-agent.ts';

/** @returns its URL, and whether it is Consul 1.8 */
export async function startConsul(
  program: string,
  env: Record<string, string> = {},
): Promise<{ url: string; isOld: boolean }> {
  const isOld = execFileSync(program, ['version'], { encoding: 'utf8' }).startsWith('Consul v1.8');
  const peer = await startDevAgent(
    env,
    ['-hcl=disable_update_check = true', '-enable-script-checks', ...(isOld ? [] : ['-grpc-tls-port=-1'])],
    program,
  );
  onTestFinished(async () => void (await peer.process.stop()));
  return { url: peer.url, isOld };
}
