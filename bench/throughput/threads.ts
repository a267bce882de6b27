/**
 * Measures CPU time per request in each agent thread for different numbers of HTTP and DNS worker threads.
 * This lets a two-core machine estimate the throughput limit with more cores. Linux only: times are read from
 * /proc.
 *
 * npm run bench:threads -- [--requests 40000] [--connections 64] [--threads 0,1,2]
 */

import { startDevAgent } from '../../launch/dev-agent.ts';
import { runDnsLoad } from '../harness/dns-load.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { runHttpLoad } from '../harness/http-load.ts';
import { threadUs } from '../harness/process-usage.ts';
import { fill, HTTP_WORKLOADS } from '../harness/workloads.ts';

const flags = parseFlags({
  requests: { type: 'string', default: '40000' },
  connections: { type: 'string', default: '64' },
  threads: { type: 'string', default: '0,1,2' },
});
for (const flag of ['requests', 'connections'] as const)
  if (!/^[1-9]\d*$/.test(flags[flag])) exitWithUsageError(`--${flag} must be a positive integer`);
const requests = Number(flags.requests);
const connections = Number(flags.connections);
const DNS_MS = 1500;

type Run = (share: number) => Promise<{ readonly requests: number; readonly perSecond: number }>;

console.log('µs of CPU per request; `limit` is the throughput at which the busiest thread saturates');
console.log('threads  workload   state thread   other threads, each       req/s     limit');
for (const threads of flags.threads.split(',')) await measure(threads);

async function measure(threads: string): Promise<void> {
  const agent = await startDevAgent({}, ['-log-level=err', `-hcl=performance { http_threads = ${threads} }`]);
  const url = new URL(agent.url);
  const { pid } = agent.process;
  try {
    await fill(url);
    for (const { name, requests: requestsTo } of HTTP_WORKLOADS)
      await report(name, (share) =>
        runHttpLoad({ url, connections, requests: requests * share, request: requestsTo(url) }),
      );
    await report('dns-a', (share) => queryDns(agent.dnsPort, 1, DNS_MS * share));
    await report('dns-srv', (share) => queryDns(agent.dnsPort, 33, DNS_MS * share));
  } finally {
    await agent.process.stop('SIGKILL');
  }

  async function report(workload: string, run: Run): Promise<void> {
    await run(1 / 4);
    const before = threadUs(pid);
    const { perSecond, requests: made } = await run(1);
    const spent = [...threadUs(pid)].map(([thread, us]) => ({
      thread,
      us: (us - (before.get(thread) ?? 0)) / made,
    }));
    const state = spent.find(({ thread }) => thread === pid)?.us ?? 0;
    const others = spent.filter(({ thread }) => thread !== pid).map(({ us }) => us);
    const busiest = others.sort((a, b) => b - a).slice(0, Number(threads));
    const each = busiest.map((us) => us.toFixed(1)).join(' ');
    const limit = 1e6 / Math.max(state, ...busiest);
    const cells = [threads.padEnd(8), workload.padEnd(10), state.toFixed(1).padStart(12), each.padStart(20)];
    console.log([...cells, perSecond.toFixed(0).padStart(12), limit.toFixed(0).padStart(9)].join(' '));
  }
}

/**
 * Uses one socket per in-flight query, because the source address and port determine the receiving thread.
 */
async function queryDns(port: number, type: number, durationMs: number): ReturnType<Run> {
  const load = { host: '127.0.0.1', port, name: 'bench.service.consul', type, inFlight: 1, durationMs };
  const results = await Promise.all(Array.from({ length: connections }, () => runDnsLoad(load)));
  const sum = (key: 'requests' | 'perSecond') => results.reduce((total, result) => total + result[key], 0);
  return { requests: sum('requests'), perSecond: sum('perSecond') };
}
