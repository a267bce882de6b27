/** An agent that serves HTTP and DNS from worker threads. */

import { Resolver } from 'node:dns/promises';
import { afterAll, expect, test } from 'vitest';
import { startAgent, temporaryFolder, waitForLeader } from '../agent-process.ts';

const folder = temporaryFolder();
afterAll(() => folder.remove());

test('a log monitor sees every request made after it starts', async () => {
  const flags = ['-server', '-bootstrap', '-hcl=performance { http_threads = 1 }'];
  const agent = await startAgent(folder.path, 'threaded', flags);
  const reader = new AbortController();
  try {
    await waitForLeader(agent);
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${agent.ports.dns}`]);
    const request = async () => {
      await (await fetch(`${agent.url}/v1/catalog/services`)).text();
      await resolver.resolve4('consul.service.consul');
    };
    for (let i = 0; i < 5; i++) await request();
    const log = await fetch(`${agent.url}/v1/agent/monitor?loglevel=debug`, { signal: reader.signal });
    for (let i = 0; i < 3; i++) await request();
    let text = '';
    const lines = (part: string) => text.split('\n').filter((line) => line.includes(part)).length;
    for await (const piece of log.body ?? []) {
      text += Buffer.from(piece);
      if (lines('url=/v1/catalog/services') >= 3 && lines('consul.service.consul') >= 3) break;
    }
    expect(log.status).toBe(200);
    expect(lines('url=/v1/catalog/services')).toBeGreaterThanOrEqual(3);
    expect(lines('consul.service.consul')).toBeGreaterThanOrEqual(3);
  } finally {
    reader.abort();
    await agent.process.stop();
  }
});
