/** Compares the timers of floating services with those of an agent's own, in simulated time. */

import { type CheckProbe, critical, passing } from '../../../node/agent/checks/types.ts';
import { sleep } from '../../../shared/env.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';
import { compare, type Side } from './comparison.ts';
import { type HostState, sequences } from './sequences.ts';

const SEQUENCES = 40;
const TIMEOUTS_S = [1, 10, 30, 60, 150];
const TARGET_URL = 'http://hosts/';

/** @returns the differences */
export async function runTimers(seed: number): Promise<string[]> {
  const hosts = new Map<string, HostState>();
  const found: string[] = [];
  let running: SecuredCluster;
  const probe =
    (_node: string, { HTTP = '', Timeout = 0 }: CheckDefinition): CheckProbe =>
    async (signal) => {
      const state = () => hosts.get(HTTP.slice(TARGET_URL.length)) ?? 'up';
      for (let leftMs = Timeout / NS_PER_MS; leftMs > 0 && state() === 'silent'; leftMs -= 1000)
        await sleep(running.clock, 1000, signal);
      return state() === 'up' ? passing('up') : critical(state());
    };
  await SecuredCluster.run(
    async (cluster) => {
      running = cluster;
      const token = (await createTeams(cluster)).a.SecretID;
      const side = (via: string): Side => ({
        name: `a-${via}`,
        send: (method, path, body) =>
          cluster.ok(method, path, { via, body, ...(method !== 'GET' && { token }) }),
      });
      const { compared, differences } = await compare(
        {
          clock: cluster.clock,
          reference: side('client1'),
          subjects: [side('gateway')],
          url: TARGET_URL,
          setHost: (id, state) => hosts.set(id, state),
        },
        sequences(new SeededRandom(seed), SEQUENCES, TIMEOUTS_S),
      );
      found.push(...differences, ...(compared < SEQUENCES ? ['a request was slow'] : []));
    },
    undefined,
    { seed, probe },
  );
  return found;
}
