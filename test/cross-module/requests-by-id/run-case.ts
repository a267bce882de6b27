/** Sends one request through a whole gateway to a model cluster, in simulated time. */

import { createApp } from '../../../gateway/app.ts';
import { createMemoryState } from '../../../gateway/cache/store.ts';
import { createServices } from '../../../gateway/services.ts';
import { parseSettings } from '../../../gateway/settings.ts';
import { silentLogger } from '../../../shared/log.ts';
import { turns } from '../../../shared/testing/eventually.ts';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { ModelCluster, type Situation } from './model-cluster.ts';

const CHECK = { HTTP: 'http://10.0.0.9/', Interval: '5s' };

export const REQUESTS = {
  register: (ID) => ['PUT', 'service/register', { ID, Name: 'web', Address: '10.0.0.9', Check: CHECK }],
  patch: (id) => ['PATCH', `service/${id}`, { Port: 81 }],
  deregister: (id) => ['PUT', `service/deregister/${id}`],
  heartbeat: (id) => ['PUT', `check/pass/service:${id}`],
  maintenance: (id) => ['PUT', `service/maintenance/${id}?enable=true`],
  read: (id) => ['GET', `service/${id}`],
  'add check': (ServiceID) => [
    'PUT',
    'check/register',
    { ID: `service:${ServiceID}:2`, ServiceID, TTL: '1m' },
  ],
  'remove check': (id) => ['PUT', `check/deregister/service:${id}`],
} satisfies Record<string, (id: string) => [method: string, path: string, body?: unknown]>;

export interface Case extends Situation {
  readonly request: keyof typeof REQUESTS;
  /** The gateway has read the service before anything fails. */
  readonly isCached?: boolean;
  readonly isWorker?: boolean;
  readonly headers?: Record<string, string>;
}

export interface Result {
  readonly status: number;
  readonly text: string;
  /** `Retry-After` and warnings. */
  readonly headers: readonly string[];
  readonly tookMs: number;
  readonly requests: readonly string[];
}

/** Without jitter, a result does not depend on how many numbers were drawn before. */
const random = { next: () => 0.5, bytes: (length: number) => new Uint8Array(length) };

export async function runCase(given: Case): Promise<Result> {
  const clock = new SimulatedClock();
  const cluster = new ModelCluster(given, clock);
  const services = createServices({
    settings: parseSettings({
      GATEWAY_NODES: cluster.seeds.join(','),
      GATEWAY_DISCOVERY: String(given.holder !== 'unlisted'),
      GATEWAY_RETRY_DEADLINE: '5s',
    }),
    transport: cluster,
    sharedState: createMemoryState(1e6, () => clock.monotonicMs()),
    isLongRunning: !given.isWorker,
    env: { clock, random },
    logger: silentLogger,
  });
  const { pool, poller } = services;
  const app = createApp(services);
  const send = async (request: Case['request'], headers: Record<string, string> = {}) => {
    const [method, path, body] = REQUESTS[request](cluster.id);
    const init = { method, headers, body: body === undefined ? null : JSON.stringify(body) };
    const response = await app.request(`/v1/agent/${path}`, init);
    return { response, text: await response.text() };
  };

  if (!given.isWorker) poller.start();
  await settled(clock, poller.refresh());
  if (given.isCached) await settled(clock, send('read'));
  const isSudden = given.holder === 'refusing' || given.holder === 'silent';
  if (!isSudden) cluster.failHolder();
  cluster.failServers();
  await settled(clock, poller.refresh());
  cluster.failHolder();
  const holder = pool.nodes().find(({ url }) => url === 'http://c1');
  if (holder && (given.holder === 'ejected' || given.holder === 'slow'))
    pool.note(holder, given.holder === 'slow' ? 'slow' : 'broken', clock.monotonicMs());

  cluster.requests.length = 0;
  const startMs = clock.monotonicMs();
  const { response, text } = await settled(clock, send(given.request, given.headers));
  poller.stop();
  const headers = ['Retry-After', 'X-Proconsul-Warning'].flatMap((name) =>
    response.headers.has(name) ? `${name}: ${response.headers.get(name)}` : [],
  );
  const tookMs = clock.monotonicMs() - startMs;
  return { status: response.status, text, headers, tookMs, requests: cluster.requests };
}

async function settled<T>(clock: SimulatedClock, work: Promise<T>): Promise<T> {
  let isDone = false;
  const end = () => {
    isDone = true;
  };
  work.then(end, end);
  for (await turns(1); !isDone; await turns(1)) clock.fireNext();
  return work;
}

/** One line. Equal requests are counted, in the order of their first appearance. */
export function resultLine({ status, text, headers, tookMs, requests }: Result): string {
  const sent = [...Map.groupBy(requests, (line) => line)].map(
    ([line, { length }]) =>
      line.replace(/\/v1\/(agent\/|internal\/proconsul\/)?/, '') + (length > 1 ? ` ×${length}` : ''),
  );
  const response = [
    status,
    text.startsWith('{') ? '{…}' : text.replace(/\n */g, ' '),
    ...headers.map((line) => `[${line}]`),
  ];
  return `${response.filter(Boolean).join(' ')} | ${(tookMs / 1000).toFixed(1)} s | ${sent.join(', ')}`;
}
