/** Starts a standalone gateway process. */

import { type LocalProcess, startProcess } from '../../launch/process.ts';
import { GATEWAY_PROGRAM } from '../../launch/programs.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';

export interface TestGateway {
  readonly url: string;
  readonly port: number;
  readonly process: LocalProcess;
}

/** Starts a gateway on a free port and waits until it listens and knows a leader. */
export async function startTestGateway(
  nodes: string,
  env: Readonly<Record<string, string>> = {},
  program = GATEWAY_PROGRAM,
): Promise<TestGateway> {
  const process = startProcess({
    name: 'gateway',
    args: [program, `-nodes=${nodes}`, '-listen=127.0.0.1:0'],
    env,
  });
  const url = await eventually(async () => {
    if (!process.isRunning()) throw new AbortPolling(process.output());
    return /url=(https?:\/\/127\.0\.0\.1:\d+)/.exec(process.output())?.[1];
  }, 'the gateway to listen');
  const port = Number(new URL(url).port);
  // `fetch` does not trust test certificates, so callers check the readiness of HTTPS gateways themselves.
  if (url.startsWith('http:'))
    await eventually(async () => (await fetch(`${url}/ready`)).ok, 'the gateway to be ready');
  return { url, port, process };
}
