/** A request produces one trace, from the gateway through the agents to the Raft commit. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { startTestGateway, type TestGateway } from '../gateway-process.ts';
import { startSecuredCluster } from '../security.ts';
import { type CollectedSpan, startTraceCollector, type TraceCollector } from '../trace-collector.ts';

let agent: DevAgent | undefined;
let gateway: TestGateway | undefined;

afterEach(async () => {
  await gateway?.process.stop('SIGKILL');
  await agent?.process.stop('SIGKILL');
});

describe('with a collector', () => {
  let collector: TraceCollector;
  beforeEach(async () => {
    collector = await startTraceCollector();
  });
  afterEach(() => collector.stop());

  test('a gateway write produces one trace with correctly nested spans down to the commit', async () => {
    const env = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.url, OTEL_BSP_SCHEDULE_DELAY: '50' };
    agent = await startDevAgent(env);
    gateway = await startTestGateway(agent.url, env);
    const traceId = '0af7651916cd43dd8448eb211c80319c';
    const response = await fetch(`${gateway.url}/v1/kv/traced?token=`, {
      method: 'PUT',
      body: 'v',
      headers: { traceparent: `00-${traceId}-b7ad6b7169203331-01` },
    });
    expect(response.status).toBe(200);
    const isOurs = (span: CollectedSpan) => span.traceId === traceId;
    const spans = await eventually(async () => {
      const ours = collector.spans.filter(isOurs);
      return ours.length >= 4 ? ours : undefined;
    }, 'all spans');
    expect(chainOf(spans, 'b7ad6b7169203331')).toEqual([
      'proconsul-gateway: PUT /v1/kv/*',
      'proconsul-gateway: upstream PUT /v1/kv/*',
      'proconsul: PUT /v1/kv/',
      'proconsul: raft.commit',
    ]);
  });

  test('trace context propagates between agents', async () => {
    const env = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.url, OTEL_BSP_SCHEDULE_DELAY: '50' };
    const pool = await startSecuredCluster({ servers: 1, clients: 1, env });
    try {
      await eventually(async () => {
        const text = await (await fetch(`${pool.firstGateway.url}/metrics`)).text();
        return text.includes('state="usable"} 2');
      }, 'the gateway to know the client agent');
      const traceId = 'c0'.repeat(16);
      const headers = { traceparent: `00-${traceId}-b7ad6b7169203331-01` };
      // The gateway routes session creation to a client agent, which forwards it to a server.
      const created = await fetch(`${pool.firstGateway.url}/v1/session/create`, { method: 'PUT', headers });
      expect(created.status).toBe(200);
      const spans = await eventually(async () => {
        const ours = collector.spans.filter((span) => span.traceId === traceId);
        return ours.length >= 6 ? ours : undefined;
      }, 'all spans');
      expect(chainOf(spans, 'b7ad6b7169203331')).toEqual([
        'proconsul-gateway: PUT /v1/session/create',
        'proconsul-gateway: upstream PUT /v1/session/create',
        'proconsul: PUT /v1/session/create',
        'proconsul: rpc.client',
        'proconsul: rpc.server',
        'proconsul: raft.commit',
      ]);
    } finally {
      await pool.stop();
    }
  });

  test('an unsampled trace produces no downstream spans', async () => {
    const env = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.url, OTEL_BSP_SCHEDULE_DELAY: '50' };
    agent = await startDevAgent(env);
    gateway = await startTestGateway(agent.url, env);
    const headers = (flags: string) => ({ traceparent: `00-${'ab'.repeat(16)}-b7ad6b7169203331-${flags}` });
    const put = (flags: string) =>
      fetch(`${gateway?.url}/v1/kv/quiet`, { method: 'PUT', body: 'v', headers: headers(flags) });
    expect((await put('00')).status).toBe(200);
    expect((await put('01')).status).toBe(200);
    await eventually(
      async () => collector.spans.filter(({ traceId }) => traceId === 'ab'.repeat(16)).length === 4,
      'the sampled trace',
    );
    expect(collector.spans.filter(({ name }) => name === 'PUT /v1/kv/')).toHaveLength(1);
  });

  test('pending spans are flushed on shutdown', async () => {
    const env = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.url, OTEL_BSP_SCHEDULE_DELAY: '600000' };
    agent = await startDevAgent(env);
    gateway = await startTestGateway(agent.url, env);
    expect((await fetch(`${gateway.url}/v1/kv/pending`)).status).toBe(404);
    expect(collector.spans).toEqual([]);
    await gateway.process.stop('SIGTERM');
    expect(await gateway.process.exited).toEqual({ code: 0, signal: null });
    await agent.process.stop('SIGTERM');
    const services = new Set(collector.spans.map(({ service }) => service));
    expect([...services].sort()).toEqual(['proconsul', 'proconsul-gateway']);
  });

  test('an unreachable collector blocks nothing', async () => {
    collector.stop();
    const env = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.url };
    agent = await startDevAgent();
    gateway = await startTestGateway(agent.url, env);
    expect((await fetch(`${gateway.url}/v1/kv/none`)).status).toBe(404);
    await gateway.process.stop('SIGTERM', 8000);
    expect(await gateway.process.exited).toEqual({ code: 0, signal: null });
  });
});

describe('without a collector', () => {
  test('no SDK package is loaded', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'proconsul-trace-'));
    const watch = join(dir, 'watch.mjs');
    writeFileSync(watch, LOADS);
    const env = { NODE_OPTIONS: `--import=${watch}`, OTEL_EXPORTER_OTLP_ENDPOINT: '' };
    agent = await startDevAgent(env);
    gateway = await startTestGateway(agent.url, env);
    expect((await fetch(`${gateway.url}/v1/kv/none`)).status).toBe(404);
    const loaded = [agent, gateway].map(({ process }) => [
      ...new Set(process.output().match(/^loaded @opentelemetry\/[\w-]+/gm)),
    ]);
    expect(loaded).toEqual([[], ['loaded @opentelemetry/api']]);
    rmSync(dir, { recursive: true, force: true });
  });
});

/** A module hook that prints every OpenTelemetry package that the process resolves. */
const LOADS = `
import { registerHooks } from 'node:module';
import { writeSync } from 'node:fs';
registerHooks({
  resolve(specifier, context, next) {
    if (specifier.startsWith('@opentelemetry/')) writeSync(2, 'loaded ' + specifier + '\\n');
    return next(specifier, context);
  },
});
`;

/** Returns the spans of a linear trace as `service: name`, from the root down. */
function chainOf(spans: readonly CollectedSpan[], rootParent: string): string[] {
  const chain: string[] = [];
  for (let parent = rootParent; chain.length <= spans.length;) {
    const children = spans.filter(({ parentSpanId }) => parentSpanId === parent);
    const [child] = children;
    if (child === undefined) break;
    expect(children).toHaveLength(1);
    chain.push(`${child.service}: ${child.name}`);
    parent = child.spanId;
  }
  return chain;
}
