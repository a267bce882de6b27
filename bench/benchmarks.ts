/** The list of benchmarks. */

export interface Benchmark {
  readonly name: string;
  /** Relative to this folder. */
  readonly file: string;
  readonly minutes: number;
  readonly summary: string;
  readonly needs?: string;
  /** Selects this benchmark in a program that has several. */
  readonly flags?: readonly string[];
  /** The command that runs the file. Default: Node without flags. */
  readonly launcher?: readonly [string, ...string[]];
  /** It needs no build. */
  readonly isFromSource?: true;
}

/** These keep the simulator's garbage collection from starving the servers. */
const FLEET_FLAGS = [
  '--min-semi-space-size=64',
  '--initial-old-space-size=3072',
  '--max-old-space-size=4096',
  '--v8-pool-size=1',
  '--external-memory-accounted-in-global-limit',
  '--stack-trace-limit=0',
];
const OWN_NETWORK = [
  'unshare',
  ...['--net', '--pid', '--fork', '--kill-child', '--mount-proc'],
  ...['sh', '-c', 'ip link set lo up && "$@"', 'sh'],
] as const;

export const BENCHMARKS: readonly Benchmark[] = [
  {
    name: 'load',
    file: 'load.ts',
    minutes: 1,
    summary: 'Reads, writes, registrations and DNS, on a temporary cluster or your own gateway',
  },
  {
    name: 'compare',
    file: 'throughput/compare.ts',
    minutes: 12,
    summary: 'Throughput beside Consul',
    needs: 'Linux, Consul, nginx and wrk',
  },
  {
    name: 'operations',
    file: 'operations/operations.ts',
    minutes: 6,
    summary: 'The latency of every operation, beside Consul',
    needs: 'Linux',
  },
  {
    name: 'uploads',
    file: 'throughput/uploads.ts',
    minutes: 2,
    summary: 'The memory of each kind of member under 600 concurrent uploads',
    needs: 'Linux',
  },
  {
    name: 'large-values',
    file: 'throughput/large-values.ts',
    minutes: 1,
    summary: 'Large values over HTTP/2 on a link with a long round trip',
  },
  {
    name: 'responses',
    file: 'throughput/response-cost.ts',
    minutes: 2,
    summary: 'CPU time per response by size and protocol, beside any commit',
    needs: 'Linux and two cores',
  },
  {
    name: 'targets',
    file: 'monitoring/targets.ts',
    minutes: 12,
    summary: 'Discovery, CPU time and memory with checked targets',
    needs: 'Linux and Prometheus',
  },
  {
    name: 'crashes',
    file: 'crashes/crashes.ts',
    minutes: 4,
    summary: 'Time until a crashed instance leaves discovery',
    needs: 'Linux',
  },
  {
    name: 'overload',
    file: 'overload/overload.ts',
    minutes: 9,
    summary: "One caller's latency while another overloads the cluster",
    needs: 'Linux',
  },
  {
    name: 'watchers',
    file: 'watchers/watchers.ts',
    minutes: 1,
    summary: 'Fan-out of blocking queries and change streams',
    needs: 'Linux',
  },
  {
    name: 'watch-cost',
    file: 'watchers/watch-cost.ts',
    minutes: 2,
    summary: 'CPU time and memory of one watch, beside a bare HTTP/2 server',
    needs: 'Linux',
  },
  {
    name: 'failover',
    file: 'raft/failover.ts',
    minutes: 12,
    summary: "Clients' pauses and errors when the leader fails",
    needs: 'Linux; with Consul, nginx',
  },
  { name: 'raft', file: 'raft/raft.ts', minutes: 2, summary: 'Writes and failover at the leader' },
  {
    name: 'registrations',
    file: 'throughput/registration-cost.ts',
    minutes: 1,
    summary: 'Registrations per second on a new cluster',
    needs: 'Linux',
    flags: ['--bulk'],
  },
  {
    name: 'registration-cost',
    file: 'throughput/registration-cost.ts',
    minutes: 2,
    summary: 'CPU time per registration',
    needs: 'Linux',
  },
  {
    name: 'virtual-agent',
    file: 'throughput/virtual-agent.ts',
    minutes: 3,
    summary: 'CPU time of registrations, heartbeats and lists through a gateway',
    needs: 'Linux',
  },
  {
    name: 'gateway',
    file: 'throughput/request-cost.ts',
    minutes: 25,
    summary: 'CPU time per request and process, beside any commit',
    needs: 'Linux and two cores',
  },
  {
    name: 'undo',
    file: 'throughput/request-cost.ts',
    minutes: 15,
    summary: 'The cost of undo_window',
    needs: 'Linux and two cores',
    flags: ['--undo-cost'],
  },
  { name: 'apply', file: 'programs/apply.ts', minutes: 1, summary: 'Applying and planning large files' },
  {
    name: 'caches',
    file: 'caches/caches.ts',
    minutes: 5,
    summary: 'The saving of each response cache',
    needs: 'Linux',
    isFromSource: true,
  },
  { name: 'stall', file: 'scale/stall.ts', minutes: 2, summary: 'Latency of small reads during large ones' },
  {
    name: 'idle',
    file: 'programs/idle.ts',
    minutes: 2,
    summary: 'CPU time and memory of an idle client agent',
    needs: 'Linux',
  },
  {
    name: 'startup',
    file: 'programs/startup.ts',
    minutes: 1,
    summary: 'Time until startServer accepts a write',
  },
  {
    name: 'scale',
    file: 'scale/scale.ts',
    minutes: 3,
    summary: 'A catalog of 170,000 instances',
    needs: 'Linux; with Consul, 10 GB',
  },
  {
    name: 'fleet',
    file: 'scale/fleet.ts',
    minutes: 10,
    summary: 'Servers under 5,000 simulated client agents',
    needs: 'Linux and 8 GB',
    launcher: [process.execPath, ...FLEET_FLAGS],
  },
  {
    name: 'gossip',
    file: 'scale/gossip.ts',
    minutes: 17,
    summary: 'A simulated pool of 5,000 members',
    needs: '6 GB',
    isFromSource: true,
    launcher: [process.execPath, '--max-old-space-size=10240', '--max-semi-space-size=128'],
  },
  { name: 'soak', file: 'soak/soak.ts', minutes: 30, summary: 'Memory under churn', needs: 'Linux' },
  {
    name: 'kubernetes',
    file: 'programs/kubernetes-sync.ts',
    minutes: 4,
    summary: 'Latency of the Kubernetes syncer',
    needs: 'root, and the programs that .ci/run installs',
    launcher: [...OWN_NETWORK, process.execPath],
  },
];
