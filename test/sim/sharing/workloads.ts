/** Generates mixes of fast and slow requests that need under 70 % of the gateway and the server in every second. */

import { randomInt } from '../../../shared/env.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';

export interface Operation {
  /** CPU time. Without any at the server, the gateway responds from memory. */
  readonly gatewayMs: number;
  readonly serverMs: number;
  /** Set for a write. */
  readonly bodyBytes?: number;
  /** Set for a blocking query. */
  readonly waitMs?: number;
  readonly isDns?: true;
}

export const OPERATIONS = {
  cached: { gatewayMs: 0.2, serverMs: 0 },
  read: { gatewayMs: 0.4, serverMs: 0.3 },
  filtered: { gatewayMs: 0.4, serverMs: 1.5 },
  long: { gatewayMs: 2, serverMs: 40 },
  put: { gatewayMs: 0.4, serverMs: 0.6, bodyBytes: 100 },
  upload: { gatewayMs: 3, serverMs: 20, bodyBytes: 500_000 },
  watch: { gatewayMs: 0.6, serverMs: 0.4, waitMs: 200 },
  cachedName: { gatewayMs: 0.2, serverMs: 0, isDns: true },
  absentName: { gatewayMs: 0.4, serverMs: 0.3, isDns: true },
} satisfies Record<string, Operation>;

export interface Request extends Operation {
  readonly atMs: number;
  readonly address: string;
}

export interface Workload {
  readonly roundTripMs: number;
  readonly diskMs: number;
  readonly requests: readonly Request[];
}

const DURATION_MS = 4000;

export function generateWorkload(seed: number): Workload {
  const { random } = simulatedEnv(seed);
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const [programs, load, hasProxy] = [pick([2, 3, 6]), pick([0.1, 0.4, 0.6, 0.7]), pick([true, false])];
  const requests: Request[] = [];
  for (let program = 0; program < programs; program++) {
    const address = hasProxy && program > 0 ? 'proxy' : `host ${program}`;
    const [usual, rare] = [pick(Object.values(OPERATIONS)), pick(Object.values(OPERATIONS))];
    const [rareShare, burst] = [pick([0, 0.05, 0.1, 0.5]), pick([1, 1, 20, 300])];
    for (let atMs = 500 * random.next(); atMs < DURATION_MS;) {
      const sent = Array.from({ length: burst }, () => (random.next() < rareShare ? rare : usual));
      requests.push(...sent.map((operation) => ({ ...operation, atMs, address })));
      const busyMs = sent.reduce((sum, each) => sum + costMs(each), 0);
      atMs -= (Math.log(1 - random.next()) * busyMs * programs) / load;
    }
  }
  return { roundTripMs: pick([0.2, 20, 40, 100]), diskMs: pick([1, 30]), requests: withinCapacity(requests) };
}

const costMs = ({ gatewayMs, serverMs }: Operation): number => Math.max(gatewayMs, serverMs);

function withinCapacity(requests: Request[]): Request[] {
  const lastSecond: Request[] = [];
  let busyMs = 0;
  return requests
    .sort((a, b) => a.atMs - b.atMs)
    .filter((request) => {
      for (; lastSecond[0] !== undefined && lastSecond[0].atMs < request.atMs - 1000; lastSecond.shift())
        busyMs -= costMs(lastSecond[0]);
      if (busyMs + costMs(request) >= 700) return false;
      busyMs += costMs(request);
      lastSecond.push(request);
      return true;
    });
}
