/** Runs the workload on the simulated secured cluster, which adds broken links and exact bounds. */

import { withoutHeaders } from '../../../gateway/http/message.ts';
import { pick } from '../reachability/faults.ts';
import { CLIENTS, MANAGEMENT, NODES, SERVERS, SecuredCluster } from '../secured/cluster.ts';
import type { Answer } from './answers.ts';
import { type Deployment, GATEWAY } from './deployment.ts';
import type { Disturbance } from './oracle.ts';
import { type Reader, readersOf } from './readers.ts';
import { changingPermissions, type Episode, PLAIN_EPISODES, type Workload } from './workload.ts';

/** Keeps the gateway's reads in flight for longer than a write takes. */
const GATEWAY_LATENCY_MS = 20;
/** Gateways and client agents stop using a server this long after it has noticed the loss of the leader. */
const LEADERLESS_MS = 2000;
/** A dead connection is replaced, and a healed link is in use again. */
const RECONNECT_MS = 10_000;
/** The latest time at which a gateway's transport closes a dead connection. */
const KEEPALIVE_MS = 9600;
const PEER_COUNT_MS = 60_000;
/** The stale-if-error store replaces a response at most once in this time. */
const REWRITE_MS = 1000;
/** As `init` configures a gateway. With the default, no stored response is served to a token. */
const GATEWAY_SETTINGS = { GATEWAY_ACL_CACHE_TTL: '2h' };
/** Simulated HTTP carries no compressed bodies. */
const ENCODING: ReadonlySet<string> = new Set(['accept-encoding']);

export type Scenario = (deployment: Deployment, episodes: Readonly<Record<string, Episode>>) => Promise<void>;

export function inSimulator(scenario: Scenario, seed: number, log?: (line: string) => void): Promise<void> {
  return SecuredCluster.run(
    (cluster) => {
      for (const node of NODES)
        cluster.links.clog(cluster.ipOf(node), cluster.ipOf(GATEWAY), GATEWAY_LATENCY_MS);
      return scenario(deploymentOf(cluster), { ...PLAIN_EPISODES, ...faultsOf(cluster) });
    },
    log,
    { seed, hasAllFeatures: true, gatewaySettings: GATEWAY_SETTINGS },
  );
}

function deploymentOf(cluster: SecuredCluster): Deployment {
  const running = (nodes: readonly string[]) => nodes.filter((node) => cluster.agent(node).host.isUp);
  return {
    clock: cluster.clock,
    managementToken: MANAGEMENT,
    patienceMs: 0,
    exits: () => [...running(NODES), GATEWAY],
    leader: () =>
      cluster.eventually(() => {
        const leader = running(SERVERS).find((node) => cluster.agent(node).server?.isLeader());
        if (leader === undefined) throw new Error('no leader');
        return leader;
      }),
    send: (via, request) =>
      cluster.access(via).open({ ...request, headers: withoutHeaders(request.headers ?? [], ENCODING) }),
    resolve: async (via, query) =>
      (await cluster.agent(via).dns.answer(query, 'udp', '127.0.0.1')) ?? new Uint8Array(),
    save: () => cluster.save(),
    restore: (archive) => cluster.restore(archive),
  };
}

function faultsOf(cluster: SecuredCluster): Record<string, Episode> {
  const followers = async ({ deployment }: Workload) => {
    const leader = await deployment.leader();
    return SERVERS.filter((server) => server !== leader);
  };
  const setLink = ({ trace }: Workload, verb: 'cut' | 'heal', a: string, b: string) => {
    trace(`${verb} ${a} ${b}`);
    cluster.links[verb](cluster.ipOf(a), cluster.ipOf(b));
    cluster.links[verb](cluster.ipOf(b), cluster.ipOf(a));
  };
  const affecting = (exits: readonly string[], recovery: Promise<void>): Disturbance => ({
    recovered: ({ via }) => (exits.includes(via) ? recovery : undefined),
  });
  /** Changes the state as the link breaks, while it is broken, and as it heals. */
  const withCut = async (
    workload: Workload,
    [a, b]: readonly [string, string],
    exits: readonly string[],
    onCut = () => affecting(exits, cluster.sleep(RECONNECT_MS)),
  ) => {
    const step = (disturb: () => Disturbance, includes?: (reader: Reader) => boolean) =>
      workload.step({
        ...(includes && { includes }),
        act: async (changeState) => {
          const disturbance = disturb();
          await changeState();
          return disturbance;
        },
      });
    let cut: Disturbance = {};
    await step(() => {
      setLink(workload, 'cut', a, b);
      cut = onCut();
      return cut;
    });
    // Its other reads only wait for their timeouts.
    const isPrompt = ({ mode, via }: Reader) => via !== cut.leaderless || mode === 'stale';
    await step(() => cut, isPrompt);
    await step(() => {
      setLink(workload, 'heal', a, b);
      return affecting(cut.leaderless === undefined ? [] : [cut.leaderless], cluster.sleep(RECONNECT_MS));
    }, isPrompt);
    await cluster.sleep(RECONNECT_MS);
  };

  return {
    permissions: changingPermissions(true),

    'leader-change': (workload) =>
      workload.step({
        act: async (changeState) => {
          await cluster.changeLeader();
          await changeState();
          return affecting([...NODES, GATEWAY], cluster.sleep(LEADERLESS_MS));
        },
      }),

    async 'leader-link'(workload) {
      const follower = pick(workload.random, await followers(workload));
      const exits = [follower, ...CLIENTS, GATEWAY];
      const noticed = async () => {
        while (cluster.agent(follower).server?.raft.status().leader !== undefined) await cluster.sleep(10);
        workload.trace(`${follower} has noticed`);
        await cluster.sleep(LEADERLESS_MS);
      };
      const link = [await workload.deployment.leader(), follower] as const;
      await withCut(workload, link, exits, () => ({ ...affecting(exits, noticed()), leaderless: follower }));
    },

    async 'follower-link'(workload) {
      const [a = '', b = ''] = await followers(workload);
      await withCut(workload, [a, b], []);
    },

    'client-link': (workload) => {
      const client = pick(workload.random, CLIENTS);
      return withCut(workload, [client, pick(workload.random, SERVERS)], [client, GATEWAY]);
    },

    'gateway-link'(workload) {
      const node = pick(workload.random, NODES);
      return withCut(workload, [GATEWAY, node], [GATEWAY], () => {
        cluster.clock.setTimer(KEEPALIVE_MS, () => cluster.closeConnections(GATEWAY, node));
        return affecting([GATEWAY], cluster.sleep(RECONNECT_MS));
      });
    },

    /** Only the number of Raft peers may lag for longer. */
    async 'server-loss'(workload) {
      const follower = pick(workload.random, await followers(workload));
      const untilCounted = (count: number) =>
        cluster.eventually(async () => {
          const peers = await cluster.ok<string[]>('GET', 'status/peers', {
            via: await workload.deployment.leader(),
          });
          if (peers.length !== count) throw new Error(`${peers.length} peers`);
        });
      await workload.step({
        includes: ({ via }) => via !== follower,
        act: async (changeState) => {
          cluster.kill(follower);
          await cluster.sleep(15_000);
          await cluster.ok('PUT', `agent/force-leave/${follower}`, {
            via: await workload.deployment.leader(),
          });
          await untilCounted(SERVERS.length - 1);
          await changeState();
          const [counted, reconnected] = [cluster.sleep(PEER_COUNT_MS), cluster.sleep(RECONNECT_MS)];
          return {
            recovered: ({ subject }) =>
              subject.read.target.startsWith('/v1/prometheus/health') ? counted : reconnected,
          };
        },
      });
      await cluster.restart(follower);
      await untilCounted(SERVERS.length);
      await cluster.sleep(PEER_COUNT_MS);
    },

    /** A gateway without agents may fail, but it serves the last state that it has seen, and says when that is old. */
    async outage(workload) {
      const { deployment, oracle } = workload;
      const subjects = workload
        .deal()
        .filter(({ read }) => read.kind === 'dns' || read.operation.storage === 'storable')
        .map((subject) => ({ ...subject, isFrequent: false }));
      const includes = ({ mode, via }: Reader) => via === GATEWAY && (mode === 'stale' || mode === 'dns');
      await workload.step({
        subjects,
        includes,
        act: async (changeState) => {
          await changeState();
          await cluster.sleep(REWRITE_MS);
          return {};
        },
      });
      const readers = subjects
        .flatMap((subject) => readersOf(deployment, subject, new AbortController().signal))
        .filter(includes);
      const compare = async (isExcused: (answer: Answer, reader: Reader) => boolean) => {
        await Promise.all(
          readers.map(async (reader) => {
            const [actual, expected] = await Promise.all([reader.observe(), oracle.expected(reader.subject)]);
            if (actual.text !== expected.text && !actual.isFailure && !isExcused(actual, reader))
              oracle.report(reader, { actual, expected });
          }),
        );
        oracle.conclude();
      };
      for (const node of NODES) setLink(workload, 'cut', GATEWAY, node);
      await compare(() => false);
      for (let i = 0; i < 3; i++) await workload.changes.changeState();
      await cluster.sleep(RECONNECT_MS);
      await compare(({ isMarkedStale }, { mode }) => isMarkedStale === true || mode === 'dns');
      for (const node of NODES) setLink(workload, 'heal', GATEWAY, node);
      await cluster.sleep(RECONNECT_MS);
    },
  };
}
