/** Summarizes and checks the requests of an outage scenario. */

import type { CheckResult } from '../verify-history.ts';

export const PHASES = [
  'warm-up',
  'healthy',
  'cut leader',
  'quorum loss',
  'no servers',
  'gateway restart',
  'recovery',
] as const;
export type Phase = (typeof PHASES)[number];

export type Client = 'udp' | 'tcp' | 'doh' | 'prometheus' | 'stale read' | 'metrics' | 'heartbeat' | 'write';

export interface Sample {
  readonly client: Client;
  /** The phase in which the request was sent. */
  readonly phase: Phase;
  readonly startMs: number;
  readonly endMs: number;
  /** 'ok', or what went wrong. */
  readonly outcome: string;
}

export interface OutageRun {
  readonly samples: readonly Sample[];
  /** When the leader was cut off, and when a follower first reported its successor. */
  readonly cutMs: number;
  readonly electedMs: number;
}

const DNS: readonly Client[] = ['udp', 'tcp', 'doh'];
const COLUMNS: Readonly<Record<string, readonly Client[]>> = {
  DNS,
  UDP: ['udp'],
  TCP: ['tcp'],
  DoH: ['doh'],
  Prometheus: ['prometheus'],
  'stale read': ['stale read'],
  heartbeat: ['heartbeat'],
};

export function outageReport(run: OutageRun): string {
  const row = (first: string, cells: readonly string[]) =>
    first.padEnd(16) + cells.map((cell) => cell.padStart(12)).join('');
  const rows = PHASES.map((phase) => {
    const columns = Object.values(COLUMNS).map((clients) => select(run, clients, phase));
    return row(phase, [String(select(run, DNS, phase).length), ...columns.map(p99)]);
  });
  const failures = Map.groupBy(
    // Writes are expected to fail without a quorum.
    run.samples.filter(({ client, outcome }) => outcome !== 'ok' && client !== 'write'),
    ({ phase, client, outcome }) => `${phase}: ${client}: ${outcome}`,
  );
  return [
    'p99 latency in ms (goal for DNS: under 50)',
    row('phase', ['lookups', ...Object.keys(COLUMNS)]),
    ...rows,
    writeGap(run),
    ...[...failures].map(([text, { length }]) => `  ${length} × ${text}`),
  ].join('\n');
}

/** Latency depends on the machine, so it is reported but not checked. */
export function verifyOutage(run: OutageRun): CheckResult[] {
  const check = (
    name: string,
    clients: readonly Client[],
    isWrong: (outcome: string) => boolean,
  ): CheckResult => {
    const all = select(run, clients);
    const wrong = all.filter(({ outcome }) => isWrong(outcome)).length;
    const idle = PHASES.filter(
      (phase) => !select(run, clients, phase).some(({ outcome }) => outcome === 'ok'),
    );
    const text = `${wrong} of ${all.length}${idle.length > 0 ? `; no success in: ${idle.join(', ')}` : ''}`;
    return { name, passed: wrong === 0 && idle.length === 0, text };
  };
  const isFailure = (outcome: string) => outcome !== 'ok';
  return [
    check('failed lookups of known names', DNS, isFailure),
    check('heartbeats that got 404', ['heartbeat'], (outcome) => outcome.startsWith('404')),
    check('failed Prometheus discoveries', ['prometheus'], isFailure),
    check('failed scrapes of /metrics', ['metrics'], isFailure),
  ];
}

function select({ samples }: OutageRun, clients: readonly Client[], phase?: Phase): Sample[] {
  return samples.filter((each) => clients.includes(each.client) && (phase ?? each.phase) === each.phase);
}

function p99(samples: readonly Sample[]): string {
  const sorted = samples.map(({ startMs, endMs }) => endMs - startMs).sort((a, b) => a - b);
  return sorted[Math.ceil(sorted.length * 0.99) - 1]?.toFixed(1) ?? '-';
}

/** There is one writer, so the gap includes the write that the old leader held. */
function writeGap(run: OutageRun): string {
  const acknowledged = select(run, ['write']).flatMap(({ outcome, endMs }) =>
    outcome === 'ok' ? [endMs] : [],
  );
  const gaps = acknowledged.map((untilMs, i) => ({ fromMs: acknowledged[i - 1] ?? untilMs, untilMs }));
  const [longest] = gaps
    .filter(({ fromMs, untilMs }) => untilMs > run.cutMs && fromMs < run.electedMs)
    .sort((a, b) => b.untilMs - b.fromMs - (a.untilMs - a.fromMs));
  if (longest === undefined) return 'write gap for the cut leader: no write succeeded afterwards';
  const [gap, after] = [longest.untilMs - longest.fromMs, longest.untilMs - run.electedMs].map(Math.round);
  return `write gap for the cut leader: ${gap} ms, ending ${after} ms after the election (goal: within 1000)`;
}
