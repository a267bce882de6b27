/** `upgrade check`: checks whether a server can be stopped during a rolling upgrade. */

import { someOf } from '../../../shared/consumers/describe.ts';
import { pause } from '../../../shared/env.ts';
import { POOL_PATH } from '../../../shared/model/api/support.ts';
import { levelOfRelease, MIN_PEER_LEVEL, UPGRADE_STEP } from '../../../shared/wire/protocol-level.ts';
import { PRODUCT_VERSION } from '../../agent/product-version.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import type { CommandGroup } from '../command.ts';

interface PoolAgent {
  readonly id: string;
  readonly node: string;
  readonly status: string;
  readonly version?: string;
}

interface Server {
  readonly ID: string;
  readonly Name: string;
  /** Alive and within autopilot's lag thresholds. */
  readonly Healthy: boolean;
  readonly Status: 'leader' | 'voter' | 'non-voter';
  readonly ReadReplica: boolean;
  /** The Proconsul version, or '' if not reported. */
  readonly version: string;
}

/** Delay before a second check, because a server that just stopped still appears healthy. */
const RECHECK_DELAY_MS = 1000;

async function serversNow(client: ApiClient): Promise<readonly Server[]> {
  type State = { Servers: Readonly<Record<string, Omit<Server, 'version'>>> };
  // The pool comes first: it needs no leader, and an upgraded server among outdated ones has none.
  const pool = await client.get<PoolAgent[]>(POOL_PATH);
  const outdated = pool
    .filter(({ status, version = '' }) => status === 'alive' && levelOfRelease(version) < MIN_PEER_LEVEL)
    .map(({ node, version }) => `${node} (${version || 'unknown version'})`);
  if (outdated.length > 0)
    throw new Error(`servers of this release would refuse ${someOf(outdated.sort())}. ${UPGRADE_STEP}`);
  const state = await client.get<State>('/v1/operator/autopilot/state');
  const versions = new Map(pool.map(({ id, version = '' }) => [id, version]));
  return Object.values(state.Servers).map((server) => ({
    ...server,
    version: versions.get(server.ID) ?? '',
  }));
}

const check = clientCommand({
  synopsis: 'Checks whether a server can be stopped safely',
  usage: `Usage: proconsul upgrade check [options] [SERVER]

  Checks that SERVER, a name or an ID, can be stopped for an upgrade: the other
  servers have a quorum, have caught up, and all agents run versions compatible
  with this binary. Without SERVER, checks that any one server can be stopped
  and names the next one to upgrade, or else the client agents that remain.

  Exits with 0 if it is safe. Otherwise prints the reasons and exits with 1.
  With ACLs the token needs 'operator:read' and 'node:read'.

      $ until proconsul upgrade check s2; do sleep 1; done`,
  flags: {},
  maxArgs: 1,
  failure: 'Error reading the server state',
  async run({ args: [wanted], client, io }) {
    const evaluate = async () => {
      const servers = await serversNow(client);
      const stopped = servers.find(({ ID, Name }) => ID === wanted || Name === wanted);
      if (wanted !== undefined && stopped === undefined)
        throw new Error(`No server ${JSON.stringify(wanted)}`);
      return { servers, stopped, reasons: obstacles(servers, stopped, PRODUCT_VERSION) };
    };
    let found = await evaluate();
    if (found.reasons.length === 0) {
      await pause(io.clock, RECHECK_DELAY_MS);
      found = await evaluate();
    }
    const { reasons, servers, stopped } = found;
    if (reasons.length > 0) {
      io.out(`Not now:\n${reasons.map((reason) => `  ${reason}\n`).join('')}`);
      return 1;
    }
    if (stopped !== undefined) return `${stopped.Name} may be stopped now\n`;
    const next = nextOf(servers, PRODUCT_VERSION);
    if (next !== undefined) return `Any server may be stopped now; next is ${next.Name}\n`;
    const remaining = (await client.get<PoolAgent[]>(POOL_PATH))
      .filter(({ status, version }) => status === 'alive' && version !== PRODUCT_VERSION)
      .map(({ node, version }) => printableLine(`Client agent ${node} runs ${version}`));
    return `All servers run ${PRODUCT_VERSION}\n${remaining.sort().join('')}`;
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Tools for rolling server upgrades',
  usage: `Usage: proconsul upgrade <subcommand> [options] [args]

  Servers are upgraded one at a time while the cluster stays available.`,
  commands: { check },
};

/**
 * Returns the reasons why a server must not be stopped now.
 *
 * @param stopped undefined to check an arbitrary server
 * @param own version of the replacement binary
 */
export function obstacles(servers: readonly Server[], stopped: Server | undefined, own: string): string[] {
  const voters = servers.filter(({ Status }) => Status !== 'non-voter');
  const others = servers.filter((server) => server !== stopped);
  const healthy = voters.filter((server) => server.Healthy && server !== stopped).length;
  const left = stopped === undefined ? healthy - 1 : healthy;
  const quorum = Math.floor(voters.length / 2) + 1;
  const reasons: string[] = [];
  if (left < quorum)
    reasons.push(
      `without ${stopped?.Name ?? 'one more'}, ${Math.max(0, left)} of ${voters.length} voters would remain, but a quorum needs ${quorum}`,
    );
  for (const { Healthy, Name, ReadReplica, Status } of others) {
    if (!Healthy) reasons.push(`${Name} is down or has not caught up`);
    else if (Status === 'non-voter' && !ReadReplica) reasons.push(`${Name} has no vote yet`);
  }
  for (const { Name, version } of servers) {
    if (version === '') reasons.push(`the version of ${Name} is unknown: the token may lack node:read`);
    else if (compareVersions(version, own) > 0)
      reasons.push(`${Name} runs ${version}: this program, ${own}, may be unable to read its data`);
    else if (isSkipping(version, own))
      reasons.push(`${Name} runs ${version}: upgrade to the release between that and ${own} first`);
  }
  return reasons;
}

/** The leader is upgraded last, to minimize elections. */
function nextOf(servers: readonly Server[], own: string): Server | undefined {
  const old = servers.filter(({ version }) => version !== own);
  return old.find(({ Status }) => Status !== 'leader') ?? old[0];
}

/** Only adjacent releases run side by side. */
function isSkipping(from: string, to: string): boolean {
  const [oldMajor = 0, oldMinor = 0] = from.split('.').map(Number);
  const [major = 0, minor = 0] = to.split('.').map(Number);
  return major === 0 ? minor - oldMinor > 1 : major - oldMajor > 1;
}

const compareVersions = (a: string, b: string) => a.localeCompare(b, 'en', { numeric: true });
