import { expect, test } from 'vitest';
import { ApiError } from '../api.ts';
import { showPage } from '../testing/show-page.tsx';
import { Cluster } from './cluster.tsx';

const server = (Name: string, rest: object) => ({
  ID: Name,
  Name,
  Address: `${Name}:8300`,
  Healthy: true,
  Voter: true,
  Leader: false,
  LastTerm: 7,
  LastIndex: 1000,
  LastContact: '52.03ms',
  StableSince: '1970-01-01T00:00:00Z',
  ...rest,
});

const health = (FailureTolerance: number, ...Servers: object[]) => ({ FailureTolerance, Servers });

async function showCluster() {
  const page = await showPage(<Cluster />);
  await page.respond('/v1/catalog/datacenters', ['dc1']);
  return page;
}

test('names a server that autopilot has removed, and does not call it passing', async () => {
  const page = await showCluster();
  await page.respond('/v1/operator/autopilot/health', health(0, server('s1', { Leader: true })));
  await page.respond('/v1/agent/members', [{ Name: 's2', Status: 3, Tags: { role: 'consul' } }]);
  expect(page.text()).toContain('No longer among the servers: s2.');
  expect(page.text()).not.toContain('passing s2');
});

test("shows the leader and the followers' replication lag", async () => {
  const page = await showCluster();
  const ill = { Healthy: false, LastIndex: 400, LastContact: '-1ns', Voter: false };
  const report = health(
    1,
    server('s2', {}),
    server('s3', ill),
    server('s1', { Leader: true }),
    server('s4', {}),
  );
  await page.respond('/v1/operator/autopilot/health', report);
  expect(page.text()).toContain('s1 is the leader in term 7 Failure tolerance: 1 of 3 voters');
  expect(page.text()).toMatch(
    /s1 leader s1:8300 yes 1,000 healthy for .*s2 s2:8300 yes 1,000 0 52ms healthy .*critical s3 s3:8300 no 400 600 unreachable down or too far behind/,
  );
});

test.each([
  [[server('s1', { Leader: true })], 'A single server cannot tolerate a failure'],
  [[server('s1', { Leader: true }), server('s2', {})], 'Another server failure will lose quorum'],
])('reports a failure tolerance of zero', async (servers, words) => {
  const page = await showCluster();
  await page.respond('/v1/operator/autopilot/health', health(0, ...servers));
  expect(page.text()).toContain(words);
});

test('without operator:read, shows a hint instead of an error and still lists members', async () => {
  const page = await showCluster();
  await page.fail('/v1/operator/autopilot/health', new ApiError(403, 'Permission denied'));
  expect(page.text()).toContain('Server health could not be read. That requires a token with operator:read');
  expect(page.text()).not.toContain('Permission denied');
  await page.respond('/v1/agent/members', []);
  expect(page.text()).toContain('Members could not be read. That requires a token with node:read');
  const member = (Name: string, Status: number, role: string) => ({
    Name,
    Addr: '10.0.0.1',
    Port: 8301,
    Status,
    Tags: { role, id: Name, build: '1.16.4:abc' },
  });
  await page.respond('/v1/agent/members', [
    member('c1', 1, 'node'),
    member('s1', 1, 'consul'),
    member('c2', 4, 'node'),
  ]);
  await page.respond('/v1/internal/proconsul/pool', [{ id: 's1', version: '0.1.0' }]);
  expect(page.text()).toMatch(
    /failed c2 10\.0\.0\.1:8301 client 1\.16\.4 failed .*s1 .*server 0\.1\.0 alive .*c1 .*client/,
  );
});

test.each([
  [86_400 * 90, 'are valid for 90 d'],
  [-5, 'has expired'],
])('certificates with %i s left', async (Value, words) => {
  const page = await showCluster();
  await page.respond('/v1/agent/members', [{ Name: 'n1' }]);
  expect(page.text()).not.toContain('certificate');
  await page.respond('/v1/agent/metrics', { Gauges: [{ Name: 'consul.agent.tls.cert.expiry', Value }] });
  expect(page.text()).toContain(words);
});
