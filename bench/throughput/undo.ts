/**
 * Throughput and cluster CPU time of writes with and without `undo_window`, through the gateway of two secured clusters that
 * take turns. Every measured put and half of the registrations overwrite a value. Linux only.
 *
 * npm run bench:undo -- [--rounds 3]
 */

import { parseFlags } from '../harness/flags.ts';
import { httpRequestBytes, runHttpLoad } from '../harness/http-load.ts';
import { cpuUs } from '../harness/process-usage.ts';
import { alternate, printRounds, type Sample } from '../harness/rounds.ts';
import { createToken, startAclCluster } from '../harness/targets-cluster.ts';

const CONNECTIONS = 64;
const KEYS = 5000;
const SERVICES = 500;
/** Turns per round. The first ones fill each key's revisions, and the later ones evict. */
const TURNS = 12;

const flags = parseFlags({ rounds: { type: 'string', default: '3' } });
const programs = Object.entries({ 'undo_window = "24h"': { undo_window: '24h' }, 'without undo': {} });

interface Subject {
  readonly pids: readonly number[];
  /** Each returns its number of requests and their duration. */
  readonly put: () => Promise<Sample>;
  readonly registration: () => Promise<Sample>;
}

const results = new Map(programs.map(([name]): [string, Sample[]] => [name, []]));
for (let round = 0; round < Number(flags.rounds); round++) {
  await using cleanup = new AsyncDisposableStack();
  const subjects = new Map<string, Subject>();
  for (const [name, settings] of round % 2 === 0 ? programs : programs.toReversed())
    subjects.set(name, await start(settings, cleanup));
  const [puts, registrations] = [await measure('put', subjects), await measure('registration', subjects)];
  for (const name of subjects.keys())
    results.get(name)?.push({ ...puts.get(name), ...registrations.get(name) });
}
printRounds('Writes', results);

/** A cluster's CPU time also counts while it waits for its turn, so snapshots and evictions are included. */
async function measure(
  write: 'put' | 'registration',
  subjects: ReadonlyMap<string, Subject>,
): Promise<Map<string, Sample>> {
  await alternate(subjects, 1, (subject) => subject[write]());
  const meters = [...subjects].map(([name, { pids }]) => ({ name, pids, startUs: cpuUs(pids) }));
  const turns = await alternate(subjects, TURNS, (subject) => subject[write]());
  return new Map(
    meters.map(({ name, pids, startUs }) => {
      const total = (figure: string): number =>
        (turns.get(name) ?? []).reduce((sum, turn) => sum + (turn[figure] ?? 0), 0);
      const sample = {
        [`${write}s per second`]: total('requests') / total('seconds'),
        [`CPU time per ${write} in µs`]: (cpuUs(pids) - startUs) / total('requests'),
      };
      return [name, sample];
    }),
  );
}

async function start(settings: object, cleanup: AsyncDisposableStack): Promise<Subject> {
  const cluster = await startAclCluster(undefined, cleanup, settings);
  const url = cluster.urls[0] as URL;
  const rules = 'service_prefix "host" { policy = "write" } key_prefix "app/" { policy = "write" }';
  const token = await createToken(cluster, 'owner', rules);
  let turn = 0;
  const send = async (
    requests: number,
    requestOf: (n: number) => [path: string, body: string],
  ): Promise<Sample> => {
    turn++;
    const request = (n: number): Buffer => {
      const [path, body] = requestOf(n);
      return httpRequestBytes('PUT', url, path, Buffer.from(body), token);
    };
    const { perSecond } = await runHttpLoad({ url, connections: CONNECTIONS, requests, request });
    return { requests, seconds: requests / perSecond };
  };
  const service = (n: number): object => ({
    Name: n % 2 === 0 ? `host-${n}` : `host-${turn}-${n}`,
    Address: '192.0.2.1',
    Port: 9100,
    Meta: { version: `${turn}` },
    Check: { TTL: '1h' },
  });
  return {
    pids: cluster.pids,
    put: () => send(KEYS, (n) => [`/v1/kv/app/setting-${n}`, `${turn}`.padEnd(100)]),
    registration: () => send(SERVICES, (n) => ['/v1/agent/service/register', JSON.stringify(service(n))]),
  };
}
