/**
 * Runs the load benchmark's workloads against one dev agent on one core, and against peers that the caller
 * has started the same way. Prints throughput, ratios and the agent's final resident memory.
 *
 * npm run bench:agent -- [--seconds 3] [--connections 64] [--peer consul=http://127.0.0.1:9500,9600] [--plot
 * FILE.svg]
 *
 * If `taskset` is available (Linux), the agent runs on core 0 and the load generator on core 1.
 */

import { spawnSync } from 'node:child_process';
import { parseArgs } from 'node:util';
import { startDevAgent } from '../launch/dev-agent.ts';
import { type Chart, writeChart } from './plot.ts';
import { residentKib } from './process-usage.ts';
import { compare, fill, parsePeer, TABLE_HEAD, type Target, tableRow, WORKLOADS } from './workloads.ts';

const { values: flags } = parseArgs({
  options: {
    seconds: { type: 'string', default: '3' },
    connections: { type: 'string', default: '64' },
    peer: { type: 'string', multiple: true, default: [] },
    only: { type: 'string', multiple: true, default: [] },
    plot: { type: 'string' },
  },
});
const options = { connections: Number(flags.connections), durationMs: Number(flags.seconds) * 1000 };

const { dnsPort, process: agent, url } = await startDevAgent({}, ['-log-level=err']);
try {
  const isPinned = pin(agent.pid, 0) && pin(process.pid, 1);
  const targets: Target[] = [{ name: 'agent', url: new URL(url), dnsPort }, ...flags.peer.map(parsePeer)];
  for (const target of targets) await fill(target.url);
  console.log(
    `one agent${isPinned ? ' on one core' : ''}, in memory; ${options.connections} connections, ${flags.seconds} s each\n`,
  );
  console.log(tableRow(TABLE_HEAD));
  const groups: Chart['groups'][number][] = [];
  for (const workload of WORKLOADS) {
    if (flags.only.length > 0 && !flags.only.includes(workload.name)) continue;
    groups.push({ name: workload.name, values: await compare(workload, targets, options) });
  }
  if (flags.plot !== undefined)
    writeChart(flags.plot, { title: 'One agent on one core', unit: 'requests per second', groups });
  console.log(`\nresident memory of the agent: ${Math.round(residentKib(agent.pid) / 1024)} MiB`);
} finally {
  await agent.stop('SIGKILL');
}

function pin(pid: number, core: number): boolean {
  return spawnSync('taskset', ['-acp', String(core), String(pid)]).status === 0;
}
