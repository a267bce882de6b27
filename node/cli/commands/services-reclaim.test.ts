import { expect, onTestFinished, test } from 'vitest';
import { startFakeAgent } from '../testing/fake-agent.ts';
import { runCli } from '../testing/run-cli.ts';

test.each([
  ['lost', 'alive', { code: 1, out: '', err: expect.stringMatching(/not switched .*: client\./) }],
  ['lost', 'failed', { code: 0 }],
  ['new', 'alive', { code: 0 }],
  [undefined, 'alive', { code: 0 }],
])('reclaim beside a client of cluster %s that is %s', async (cluster, status, outcome) => {
  const body = [
    { node: 'client', role: 'client', status, cluster },
    { node: 'server', role: 'server', status: 'alive', cluster: 'new' },
  ];
  const agent = await startFakeAgent({ 'GET /v1/internal/proconsul/pool': { body } });
  onTestFinished(() => agent.close());
  expect(await runCli(['services', 'reclaim'], { address: agent.address })).toMatchObject(outcome);
});
