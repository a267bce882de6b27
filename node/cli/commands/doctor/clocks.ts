/** Collects the clocks of agents and gateways, and names those that differ from the majority. */

import type { Clock } from '../../../../shared/env.ts';
import { formatDurationMs } from '../../../../shared/formats/durations.ts';
import { absenceOf } from '../../../../shared/model/api/support.ts';
import { CLOCKS_PATH, type ClockList } from '../../../../shared/model/clocks.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable } from '../../../cli-runtime/table.ts';
import type { ClockFacts, ClusterFacts } from './facts.ts';
import type { FindingKind } from './finding.ts';

const TOLERANCE_MS = 10_000;
const MAX_PROBES = 32;
const PROBE_TIMEOUT_MS = 5000;
const OWN_CLOCK: ClockFacts = { name: 'the host that runs doctor', aheadMs: 0, errorMs: 0 };

export const WRONG_CLOCK: FindingKind = {
  name: 'wrong-clock',
  severity: 'problem',
  when: 'The clock of an agent or gateway is more than ten seconds from the median of all clocks.',
  remedy: 'Correct the clock, and keep it synchronized with NTP. See docs/operate/clocks.md.',
  find({ agents, clocks = [], gatewayClock }: ClusterFacts): string[] {
    const measured = agents.flatMap(({ clock, self }) =>
      clock ? { name: self.Config.NodeName, ...clock } : [],
    );
    // A direct measurement replaces the agent's last report.
    const all = [...new Map([...clocks, ...measured].map((clock) => [clock.name, clock])).values()];
    if (gatewayClock !== undefined && !all.some((clock) => isSameGateway(clock, gatewayClock)))
      all.push(gatewayClock);
    const median = medianOf([OWN_CLOCK, ...all]);
    return all.flatMap(({ aheadMs, errorMs, name }) => {
      const skewMs = aheadMs - median.aheadMs;
      if (Math.abs(skewMs) - errorMs - median.errorMs <= TOLERANCE_MS) return [];
      const amount = formatDurationMs(Math.round(Math.abs(skewMs) / 1000) * 1000);
      return printable(
        `the clock of ${name} is ${amount} ${skewMs > 0 ? 'ahead of' : 'behind'} that of ${median.name}`,
      );
    });
  },
};

export const CLOCKS_DIFFER: FindingKind = {
  name: 'clocks-differ',
  severity: 'problem',
  when: 'Server clocks differ by more than one second.',
  remedy: 'Synchronize all clocks with NTP: token and certificate expiry depend on them.',
  find({ agents }) {
    const servers = agents.flatMap(({ clock, self }) => (self.Config.Server && clock ? { clock, self } : []));
    const [first, ...others] = servers.sort((a, b) => a.clock.aheadMs - b.clock.aheadMs);
    const last = others.at(-1);
    if (first === undefined || last === undefined) return [];
    const skewMs = last.clock.aheadMs - first.clock.aheadMs;
    if (skewMs - last.clock.errorMs - first.clock.errorMs <= 1000) return [];
    const [ahead, behind] = [last, first].map(({ self }) => self.Config.NodeName);
    return [`the clock of ${ahead} is ${(skewMs / 1000).toFixed(1)} s ahead of that of ${behind}`];
  },
};

/**
 * Asks the leader, and then the client agents that it has not heard from: a wrong clock can make them reject the
 * servers' certificates.
 *
 * @param clients the URL of each live client agent, by name
 * @returns `absence` says why the leader collects no clocks
 */
export async function readClocks(
  client: ApiClient,
  clients: ReadonlyMap<string, string>,
  clock: Clock,
): Promise<{ clocks: ClockFacts[]; absence: string | undefined }> {
  let absence: string | undefined;
  const sentMs = clock.nowMs();
  const list = await client.get<ClockList>(CLOCKS_PATH).catch((error: unknown) => {
    absence = absenceOf(error);
    if (absence === undefined) throw error;
    return [];
  });
  const halfTripMs = (clock.nowMs() - sentMs) / 2;
  const reported = list.map(({ ErrorMs, Kind, Name, TimeMs }) => ({
    name: Kind === 'gateway' ? `gateway ${Name}` : Name,
    isGateway: Kind === 'gateway',
    aheadMs: TimeMs - sentMs - halfTripMs,
    errorMs: ErrorMs + halfTripMs,
  }));
  const names = new Set(reported.map(({ name }) => name));
  const silent = [...clients].filter(([name]) => !names.has(name)).slice(0, MAX_PROBES);
  // Client agents often accept only local requests, so a failed probe is normal.
  const probed = await Promise.all(
    silent.map(([name, url]) => probe(client, name, url, clock).catch(() => [])),
  );
  return { clocks: [...reported, ...probed.flat()], absence };
}

/** Reads the `Date` of a response that needs neither a server nor the operator's token. */
async function probe(client: ApiClient, name: string, url: string, clock: Clock): Promise<ClockFacts[]> {
  const agent = await client.with({ 'http-addr': url, token: '', 'token-file': '' });
  const sentMs = clock.nowMs();
  const options = { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) };
  const { headers } = await agent.send({ method: 'GET', path: '/v1/', accept: [404], options });
  const aheadMs = Date.parse(headers.get('date') ?? '') - sentMs;
  // The header has whole seconds.
  return Number.isNaN(aheadMs) ? [] : [{ name, aheadMs, errorMs: clock.nowMs() - sentMs + 1000 }];
}

/** The queried gateway does not disclose its name, so an accurate report of the same time counts as its own. */
function isSameGateway(reported: ClockFacts, queried: ClockFacts): boolean {
  return (
    reported.isGateway === true &&
    Math.abs(reported.aheadMs - queried.aheadMs) + reported.errorMs < TOLERANCE_MS / 2
  );
}

/** Of two middle clocks, takes the one closer to the local clock. */
function medianOf(clocks: readonly ClockFacts[]): ClockFacts {
  const sorted = clocks.toSorted((a, b) => a.aheadMs - b.aheadMs);
  const middle = sorted.slice(Math.floor((sorted.length - 1) / 2), Math.floor(sorted.length / 2) + 1);
  return middle.reduce((a, b) => (Math.abs(a.aheadMs) <= Math.abs(b.aheadMs) ? a : b));
}
