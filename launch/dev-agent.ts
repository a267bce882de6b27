/** A dev-mode agent on free loopback ports, for tests and benchmarks that need no cluster. */

import { AbortPolling, eventually } from '../shared/testing/eventually.ts';
import { type LocalProcess, startProcess } from './process.ts';
import { AGENT_PROGRAM, fetchJson, freePorts, portFlags } from './programs.ts';

export interface DevAgent {
  readonly url: string;
  readonly dnsPort: number;
  readonly process: LocalProcess;
}

/**
 * Starts `agent -dev` and waits until it is the leader.
 *
 * @param program an alternative executable that accepts Consul's arguments
 */
export async function startDevAgent(
  env: Readonly<Record<string, string>> = {},
  flags: readonly string[] = [],
  program?: string,
): Promise<DevAgent> {
  const ports = (await freePorts(1))(0);
  const args = ['agent', '-dev', '-node=dev1', ...portFlags(ports), '-grpc-port=-1', ...flags];
  const process = startProcess({
    name: 'agent',
    env,
    ...(program === undefined ? { args: [AGENT_PROGRAM, ...args] } : { program, args }),
  });
  const url = `http://127.0.0.1:${ports.http}`;
  await eventually(async () => {
    if (!process.isRunning()) throw new AbortPolling(process.output());
    return (await fetchJson<unknown[]>(`${url}/v1/catalog/service/consul`))?.length === 1;
  }, `a leader (${process.name})`);
  return { url, dnsPort: ports.dns, process };
}
