/**
 * Measures the latency of short reads during expensive requests. One server with many instances and keys
 * repeatedly serves a large request while a small service is read and a check changes twenty times per
 * second. `--consul` adds a Consul run.
 *
 * The `own` columns exclude the time that the agent's main thread or this process waited for a core, which
 * approximates an otherwise idle machine.
 *
 * npm run bench:stall -- [--instances 100000] [--keys 1000000] [--seconds 5] [--consul PROGRAM]
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { Agent, interceptors, request } from 'undici';
import { startDevAgent } from '../../launch/dev-agent.ts';
import { parseFlags } from '../harness/flags.ts';
import { starvedMs } from '../harness/process-usage.ts';

const flags = parseFlags({
  instances: { type: 'string', default: '100000' },
  keys: { type: 'string', default: '1000000' },
  seconds: { type: 'string', default: '5' },
  consul: { type: 'string' },
});
const instances = Number(flags.instances);
const keys = Number(flags.keys);
const WRITERS = 32;
const OPERATIONS = 64;
const SERVICES = Math.max(1, Math.floor(instances / 10));

/** The expensive requests by table label. The deletion must come last. */
const LONG_REQUESTS = {
  'no other load': '',
  'all checks': '/v1/health/state/any',
  'checks by pattern': `/v1/health/state/any?filter=${encodeURIComponent('Output matches "postgres.*refused"')}`,
  'checks by distance': '/v1/health/state/any?near=node-1',
  'UI service list': '/v1/internal/ui/services',
  'UI node list': '/v1/internal/ui/nodes',
  'services by tag': `/v1/catalog/services?filter=${encodeURIComponent('"v9" in ServiceTags')}`,
  'all key names': '/v1/kv/?keys',
  'all keys': '/v1/kv/?recurse',
  'delete all keys': 'DELETE /v1/kv/?recurse',
};

/** A shell spawns curl, because spawning it from this process would block the event loop. */
const READ_EACH_LINE =
  'while read -r method url; do curl -sf -X "$method" -o /dev/null -w "%{time_total}\\n" "$url" || exit; done';
const dispatcher = new Agent({ connections: WRITERS }).compose(interceptors.responseError());

await measure('proconsul');
if (flags.consul !== undefined) await measure('consul', flags.consul);
await dispatcher.destroy();

async function measure(name: string, program?: string): Promise<void> {
  const { process: agent, url: base } = await startDevAgent(
    {},
    ['-log-level=error', '-hcl=limits { http_max_conns_per_client = 1000 }', '-grpc-tls-port=-1'],
    program,
  );
  try {
    await fill(base);
    console.log(`\n${name}, ${instances} instances, ${keys} keys`);
    console.log('short read: p50, p99, p99.9, longest ms | own p99.9, longest ms | long request: ms each');
    for (const [long, longRequest] of Object.entries(LONG_REQUESTS))
      await compete(base, agent.pid, long, longRequest);
  } finally {
    await agent.stop('SIGKILL');
  }
}

/**
 * Runs sequential short reads while the expensive request repeats continuously. '' runs the short reads
 * alone.
 */
async function compete(base: string, pid: number, name: string, longRequest: string): Promise<void> {
  const endMs = performance.now() + Number(flags.seconds) * 1000;
  const longMs: number[] = [];
  const long = async () => {
    const [path = '', method = 'GET'] = longRequest.split(' ').reverse();
    if (path === '') return;
    const reader = spawn('sh', ['-c', READ_EACH_LINE], { stdio: ['pipe', 'pipe', 'inherit'] });
    const send = () => reader.stdin.write(`${method} ${base}${path}\n`);
    const exited = once(reader, 'exit');
    // After a failure the shell has exited, which its status reports.
    reader.stdin.on('error', () => undefined);
    send();
    for await (const seconds of createInterface(reader.stdout)) {
      longMs.push(Number(seconds) * 1000);
      if (performance.now() < endMs) send();
      else reader.stdin.end();
    }
    const [status] = await exited;
    if (status !== 0) throw new Error(`${longRequest} failed: curl exited with status ${status}`);
  };
  let changes = 0;
  const change = async () => {
    while (performance.now() < endMs) {
      await put(`${base}/v1/catalog/register`, registration(0, `HTTP GET: 200 OK ${changes++}`));
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  };
  const shortMs: number[] = [];
  const ownMs: number[] = [];
  const short = async () => {
    while (performance.now() < endMs) {
      const before = [starvedMs(pid), starvedMs(process.pid)] as const;
      const startMs = performance.now();
      await (await request(`${base}/v1/health/service/service-1`, { dispatcher })).body.dump();
      const tookMs = performance.now() - startMs;
      shortMs.push(tookMs);
      // Subtract only the larger wait, because the two may overlap.
      ownMs.push(tookMs - Math.max(starvedMs(pid) - before[0], starvedMs(process.pid) - before[1]));
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  };
  await Promise.all([long(), change(), short()]);
  for (const times of [shortMs, ownMs]) times.sort((a, b) => a - b);
  const at = (share: number, times = shortMs) =>
    (times[Math.floor(share * (times.length - 1))] ?? 0).toFixed(1);
  const each = longMs.length === 0 ? '' : (longMs.reduce((a, b) => a + b) / longMs.length).toFixed(0);
  console.log(
    `${at(0.5)}, ${at(0.99)}, ${at(0.999)}, ${at(1)} | ${at(0.999, ownMs)}, ${at(1, ownMs)} | ${each} | ${name}`,
  );
}

async function fill(base: string): Promise<void> {
  await runConcurrently(instances, (i) =>
    put(`${base}/v1/catalog/register`, registration(i, 'HTTP GET: 200 OK')),
  );
  await runConcurrently(Math.ceil(keys / OPERATIONS), (i) =>
    put(
      `${base}/v1/txn`,
      Array.from({ length: Math.min(OPERATIONS, keys - i * OPERATIONS) }, (_, j) => ({
        KV: { Verb: 'set', Key: `app/${i}/${j}`, Value: 'dmFsdWU=' },
      })),
    ),
  );
}

function registration(i: number, output: string) {
  const id = `s${i % SERVICES}-${Math.floor(i / SERVICES)}`;
  return {
    Node: `node-${i % 1000}`,
    Address: `10.0.${(i % 1000) >> 8}.${(i % 1000) & 255}`,
    Service: { ID: id, Service: `service-${i % SERVICES}`, Tags: ['v1'], Port: 8000 },
    Check: { CheckID: id, Name: 'alive', Status: 'passing', ServiceID: id, Output: output },
  };
}

async function runConcurrently(count: number, write: (i: number) => Promise<void>): Promise<void> {
  let next = 0;
  const writer = async () => {
    for (let i = next++; i < count; i = next++) await write(i);
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

async function put(url: string, body: unknown): Promise<void> {
  const response = await request(url, { method: 'PUT', body: JSON.stringify(body), dispatcher });
  await response.body.dump();
}
