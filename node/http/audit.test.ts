import { afterEach, beforeEach, expect, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { TRUSTED } from '../acl/caller.ts';
import { aclNotFound } from '../acl/caller-resolver.ts';
import { DEFAULT_HTTP_CONFIG, send, startTestServer, type TestServer } from './testing/test-server.ts';

const SECRET = '5ec7e7aa-0000-4000-8000-000000000001';
let server: TestServer;
let lines: string[];
let isLoggedOut: boolean;
beforeEach(async () => {
  lines = [];
  isLoggedOut = false;
  server = await startTestServer(
    { acl: { ...DEFAULT_HTTP_CONFIG.acl, enabled: true } },
    {
      audit: (line) => lines.push(line),
      callers: async (secret) => {
        if (secret !== SECRET || isLoggedOut) throw aclNotFound();
        return { ...TRUSTED, accessor: 'accessor-of-alice' };
      },
    },
  );
});
afterEach(() => server.server.close());

async function auditEntryOf(method: string, path: string, headers: Record<string, string> = {}) {
  await send(server, method, path, { headers });
  const line = await eventually(() => lines.shift());
  expect(line).not.toContain(SECRET);
  expect(line.endsWith('\n')).toBe(true);
  return JSON.parse(line).payload;
}

test('logs the caller, request, origin and status, but never the secret', async () => {
  const headers = { 'x-consul-token': SECRET, 'x-forwarded-for': '10.0.0.7', 'user-agent': 'curl' };
  expect(await auditEntryOf('GET', '/v1/agent/self', headers)).toMatchObject({
    auth: { accessor_id: 'accessor-of-alice' },
    request: {
      operation: 'GET',
      endpoint: '/v1/agent/self',
      remote_addr: expect.stringMatching(/^127\.0\.0\.1:\d+$/),
      forwarded_for: '10.0.0.7',
      user_agent: 'curl',
    },
    response: { status: 200 },
  });
  expect((await auditEntryOf('GET', `/v1/agent/self?token=${SECRET}`)).request.endpoint).toBe(
    '/v1/agent/self?token=<hidden>',
  );
});

test('logs denied requests', async () => {
  const unknown = await auditEntryOf('GET', '/v1/agent/self', { 'x-consul-token': 'nobody' });
  expect([unknown.auth.accessor_id, unknown.response.status]).toEqual(['', 403]);
  expect((await auditEntryOf('PATCH', '/v1/agent/self')).response.status).toBe(405);
});

test('logs the accessor of a token that the request destroys', async () => {
  server.backend.stub('ACL.Logout', () => {
    isLoggedOut = true;
    return true;
  });
  const { auth } = await auditEntryOf('POST', '/v1/acl/logout', { 'x-consul-token': SECRET });
  expect([isLoggedOut, auth.accessor_id]).toEqual([true, 'accessor-of-alice']);
});
