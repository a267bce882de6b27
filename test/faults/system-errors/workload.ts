/** Uses each feature of the installation and observes the effect. */

import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Agent, request } from 'undici';
import type { AgentMember } from '../../../launch/member.ts';
import { deadline, pace } from '../../timing.ts';
import type { Installation } from './installation.ts';
import { childrenOf } from './strace.ts';

/** A step fails by throwing or by returning false, and is then repeated. `id` is new for each use. */
type Step = (id: string) => unknown;

/** Once a step has succeeded, the next must succeed eventually, whatever fails in between. */
export type Features = Record<string, readonly Step[]>;

interface Site extends Installation {
  /** A request or datagram that a fault has swallowed is sent again after this time. */
  readonly attemptMs: () => number;
}

/** @param acknowledged receives the URLs of the objects that have been written */
export function featuresOf(site: Site, acknowledged: string[]): Features {
  return {
    ...writes(site, acknowledged),
    ...listeners(site),
    ...agentFeatures(site, site.server),
    ...agentFeatures(site, site.client),
    ...gossipKeys(site),
    ...integrations(site),
    ...commands(site),
  };
}

function writes(site: Site, acknowledged: string[]): Features {
  const { api } = clientOf(site);
  return Object.fromEntries(
    [...site.cluster.agents, ...site.cluster.gateways].flatMap((member) => {
      const { name, url } = member;
      const put: Step = async (id) => {
        await api(member, `kv/data/${id}`, id);
        acknowledged.push(`${url}/v1/kv/data/${id}`);
      };
      const register: Step = async (id) => {
        await api(member, 'agent/service/register', { ID: id, Name: name, Address: '127.0.0.1' });
        acknowledged.push(`${url}/v1/agent/service/${id}`);
      };
      const isListed: Step = async (id) =>
        (await api(member, `catalog/service/${name}?filter=ServiceID=="${id}"`)).includes(id);
      return [
        [`keys at ${name}`, [put, (id: string) => api(member, `kv/data/${id}?consistent`)]],
        [`registration at ${name}`, [register, isListed]],
      ];
    }),
  );
}

function listeners(site: Site): Features {
  const { send } = clientOf(site);
  const features: Features = {
    'Unix socket': [() => send('http://localhost/v1/agent/self', { socketPath: site.path('http.sock') })],
    'worker processes': [() => reachesBothWorkers(site)],
  };
  for (const [name, port] of Object.entries(site.dnsPorts)) {
    const resolve = (host: string) => {
      const resolver = new Resolver({ timeout: Math.ceil(site.attemptMs() / 3), tries: 1 });
      resolver.setServers([`127.0.0.1:${port}`]);
      return resolver.resolve4(host);
    };
    features[`DNS at ${name}`] = [() => resolve('consul.service.consul')];
    features[`recursion at ${name}`] = [
      (id) => resolve(`${id}.test`).catch(({ code }) => code === 'ENOTFOUND'),
    ];
  }
  for (const [name, port] of Object.entries(site.httpsPorts))
    for (const allowH2 of [false, true])
      features[`${allowH2 ? 'HTTP/2' : 'HTTPS'} at ${name}`] = [
        () => send(`https://127.0.0.1:${port}/v1/catalog/nodes`, { allowH2 }),
      ];
  features['reload of the TLS gateway'] = [
    () => send(`https://127.0.0.1:${site.httpsPorts.gateway}/health`),
    () => site.tlsGateway.process.kill('SIGHUP'),
  ];
  for (const { name, url } of site.cluster.gateways) {
    features[`metrics of ${name}`] = [() => send(`${url}/metrics`)];
    features[`access log of ${name}`] = [
      lossy(
        (id) => send(`${url}/v1/catalog/service/${id}`),
        (id) => contains(site.path('logs', `${name}.log`), id),
      ),
    ];
  }
  return features;
}

/** One worker could serve every request, so this asks the kernel which processes have received new connections. */
async function reachesBothWorkers({ attemptMs, forking: { port, process } }: Site): Promise<boolean> {
  const sockets = Array.from({ length: 4 }, () => connect(port, '127.0.0.1').on('error', () => undefined));
  try {
    await Promise.all(
      sockets.map((socket) => {
        socket.write('GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n');
        return once(socket, 'data', { signal: deadline(attemptMs()) });
      }),
    );
    const filter = sockets.map(({ localPort }) => `dport = :${localPort}`).join(' or ');
    const { stdout } = await promisify(execFile)('ss', ['-tnp', filter]);
    return childrenOf(process.pid).filter((pid) => stdout.includes(`pid=${pid},`)).length === 2;
  } finally {
    for (const socket of sockets) socket.destroy();
  }
}

function agentFeatures(site: Site, agent: AgentMember): Features {
  const { api, logError } = clientOf(site);
  const { name } = agent;
  const { web, grpc, echo } = site.peers;
  const probes = [
    { HTTP: `http://${web.replace('127.0.0.1', 'localhost')}/` },
    { HTTP: `https://127.0.0.1:${site.httpsPorts.server}/v1/status/leader`, TLSSkipVerify: true },
    { TCP: web },
    { UDP: echo },
    { GRPC: grpc },
    { H2PING: grpc, H2PingUseTLS: false },
    { Args: ['echo', 'output'] },
  ];
  const Checks = [{ TTL: '1h' }, ...probes.map((probe) => ({ ...probe, Interval: '1s', Timeout: '3s' }))];
  const logs = ['log', 'audit'].map((kind) => site.path('logs', `${name}.${kind}`));
  return {
    [`checks of ${name}`]: [
      (id) => api(agent, 'agent/service/register', { Name: id, Checks }),
      (id) => api(agent, `agent/check/pass/service:${id}:1`, ''),
      (id) => api(agent, `agent/health/service/id/${id}`),
      (id) => api(agent, `agent/service/deregister/${id}`, '').catch((error) => /^404/.test(error.message)),
    ],
    [`automatic reload of ${name}`]: [
      (id) => writeFileSync(site.path(`${name}.d`, 'meta.json'), JSON.stringify({ node_meta: { id } })),
      async (id) => (await api(agent, 'agent/self')).includes(id),
    ],
    [`tokens of ${name}`]: [
      (id) => api(agent, 'agent/token/replication', { Token: id }),
      (id) => contains(join(agent.dataDir, 'acl-tokens.json'), id),
    ],
    [`logs of ${name}`]: [
      lossy(
        (id) => logError(agent, id),
        (id) => agent.process.output().includes(id),
      ),
      ...logs.map((file) =>
        lossy(
          (id) => logError(agent, id),
          (id) => contains(file, id),
        ),
      ),
    ],
    [`diagnostics of ${name}`]: [() => Promise.all([api(agent, 'agent/host'), api(agent, 'agent/metrics')])],
  };
}

function gossipKeys(site: Site): Features {
  const { send } = clientOf(site);
  const keyOf = (id: string) => hash('sha256', id, 'base64');
  const change = (method: string) => (id: string) =>
    send(`${site.server.url}/v1/operator/keyring`, { method, body: { Key: keyOf(id) } });
  const isSaved = (expected: boolean) => (id: string) =>
    site.cluster.agents.every(
      ({ dataDir }) => contains(join(dataDir, 'serf/local.keyring'), keyOf(id)) === expected,
    );
  return { 'gossip keys': [change('POST'), isSaved(true), change('DELETE'), isSaved(false)] };
}

function integrations(site: Site): Features {
  const { client, peers, server } = site;
  const { api } = clientOf(site);
  const arrives = (name: string) => [() => void peers.heard.delete(name), () => peers.heard.has(name)];
  const hasTag: Step = async (id) => (await api(server, 'catalog/services')).includes(id);
  const gainsSnapshot = (list: () => string[]) => {
    let before: string[] = [];
    return [
      () => {
        before = list();
      },
      () => list().some((name) => name.endsWith('.snap') && !before.includes(name)),
    ];
  };
  const execute: Step = async (id) => {
    const Session = JSON.parse(await api(client, 'session/create', { TTL: '30s', Behavior: 'delete' })).ID;
    await api(client, `kv/_rexec/${Session}/job?acquire=${Session}`, {
      Script: btoa(`echo ${id} | tee ${site.path('exec')}`),
    });
    await api(client, 'event/fire/_rexec', { Prefix: '_rexec', Session });
  };
  return {
    statsd: arrives('statsd'),
    statsite: arrives('statsite'),
    'OTLP traces': arrives('/v1/traces'),
    'OTLP metrics': arrives('/v1/metrics'),
    Prometheus: [() => api(client, 'agent/metrics?format=prometheus')],
    Docker: [peers.docker.setTag, hasTag],
    Kubernetes: [peers.kubernetes.setTag, hasTag],
    'local backups': gainsSnapshot(() => readdirSync(site.path('backups'))),
    'S3 backups': gainsSnapshot(() => [...peers.s3.objects.keys()]),
    snapshots: [() => api(client, 'snapshot')],
    'remote execution': [lossy(execute, (id) => contains(site.path('exec'), id))],
    'configured watches': [
      () => void peers.heard.delete('/watch'),
      lossy(
        (id) => api(server, 'kv/agent-watch', `${id} ${Math.random()}`),
        (id) => peers.heard.has('/watch') && watched(site.path('agent-watch')).includes(id),
      ),
    ],
  };
}

function commands(site: Site): Features {
  const {
    client,
    commands: { history, monitor, lock },
    server,
  } = site;
  const { api, logError, send } = clientOf(site);
  return {
    watch: [(id) => api(server, 'kv/watch', id), (id) => watched(site.path('watch')).includes(id)],
    lock: [
      async () =>
        childrenOf(lock.process.pid).length === 1 && (await api(server, 'kv/lock/.lock')).includes('Session'),
    ],
    monitor: [
      lossy(
        (id) => logError(client, id),
        (id) => monitor.process.output().includes(id),
      ),
    ],
    history: [
      lossy(
        (id) => api(server, `kv/history/${id}`, Math.random()),
        (id) => history.process.output().includes(id),
      ),
    ],
    import: [
      (id) => api(site.sourceAgent, 'kv/imported', id),
      async (id) => (await api(server, 'kv/imported?raw')).includes(id),
    ],
    sync: [() => send(`http://127.0.0.1:${site.syncPort}/ready`)],
  };
}

/** For an effect that a fault may drop, such as a log line: the action is repeated until it has one. */
function lossy(act: Step, hasEffect: (id: string) => boolean): Step {
  return async (id) => {
    await act(id);
    for (let polls = 0; polls < 10 && !hasEffect(id); polls++) await pace(100);
    return hasEffect(id);
  };
}

const contains = (file: string, text: string) => readFileSync(file, 'utf8').includes(text);
const watched = (file: string) => atob(/"Value":"(.*?)"/.exec(readFileSync(file, 'utf8'))?.[1] ?? '');

interface SendOptions {
  readonly method?: string;
  readonly body?: unknown;
  readonly socketPath?: string;
  readonly allowH2?: boolean;
}

/** Each request opens a connection, so that listeners have to accept. */
function clientOf({ attemptMs, ca, cluster }: Site) {
  async function send(url: string, { method = 'GET', body, ...options }: SendOptions = {}): Promise<string> {
    const dispatcher = new Agent({ connect: { ...options, ca: readFileSync(ca), timeout: attemptMs() } });
    try {
      const response = await request(url, {
        dispatcher,
        method,
        headers: { 'X-Consul-Token': cluster.token },
        body: JSON.stringify(body) ?? null,
        signal: deadline(attemptMs()),
      });
      const text = await response.body.text();
      if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${text}`);
      return text;
    } finally {
      await dispatcher.destroy();
    }
  }
  const api = ({ url }: { readonly url: string }, path: string, body?: unknown) =>
    send(`${url}/v1/${path}`, { body, method: body === undefined ? 'GET' : 'PUT' });
  // The agent logs the request because it fails.
  const logError = (agent: AgentMember, id: string) =>
    api(agent, `agent/check/pass/${id}`, '').catch(() => undefined);
  return { send, api, logError };
}
