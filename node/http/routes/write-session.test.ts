/** Idempotency keys: each eligible write forwards its request ID, and one call opens a write session. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { formatRequestId, parseRequestId } from '../../../shared/http/request-id.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { send, startTestServer, type TestServer } from '../testing/test-server.ts';

let server: TestServer;

beforeAll(async () => {
  server = await startTestServer();
});
afterAll(() => server.server.close());

const ID = '0123456789abcdef.12.7';

/** A body that each operation accepts. */
const BODIES: Readonly<Record<string, string>> = {
  '/v1/txn': '[{"KV": {"Verb": "set", "Key": "a", "Value": ""}}]',
  '/v1/catalog/register': '{"Node": "n", "Address": "10.0.0.1"}',
  '/v1/catalog/deregister': '{"Node": "n"}',
  '/v1/session/create': '{}',
  '/v1/query': '{"Service": {"Service": "web"}}',
  '/v1/query/x': '{"Service": {"Service": "web"}}',
  '/v1/config': '{"Kind": "service-defaults", "Name": "web"}',
  '/v1/operator/autopilot/configuration': '{}',
};

const LOGGED = Object.entries(OPERATIONS).filter(
  ([id, { idempotency }]) => idempotency === 'key' && !id.startsWith('acl'),
);

describe('writes that map to one Raft command', () => {
  test('are identified by method and path', () => {
    expect(LOGGED.map(([id]) => id).toSorted()).toMatchInlineSnapshot(`
      [
        "catalogDeregister",
        "catalogRegister",
        "configDelete",
        "configPut",
        "internalMigrationUpdate",
        "kvDelete",
        "kvPut",
        "kvRollback",
        "kvVersioningDisable",
        "kvVersioningEnable",
        "kvVersionsPurge",
        "operatorAutopilotSet",
        "queryCreate",
        "queryDelete",
        "queryUpdate",
        "sessionCreate",
        "txn",
      ]
    `);
  });

  test.each(LOGGED.map(([, { method, path }]) => [method, path.replace(/\{\w+\}/g, 'x')] as const))(
    '%s %s forwards its request ID',
    async (method, path) => {
      const { backend } = server;
      for (const name of WRITES)
        backend.stub(name, () => (name === 'Txn.Apply' ? { Results: [], Errors: null } : true));
      const body = BODIES[path] ?? '';
      await send(server, method, path, { body, headers: { 'X-Proconsul-Request-Id': ID } });
      expect(backend.lastCall().options).toMatchObject({ requestId: ID });
      expect(WRITES).toContain(backend.lastCall().endpoint);
    },
  );
});

const WRITES = [
  'KVS.Apply',
  'KVVersions.Enable',
  'KVVersions.Disable',
  'KVVersions.Purge',
  'KVVersions.Rollback',
  'Txn.Apply',
  'Catalog.Register',
  'Catalog.Deregister',
  'Session.Create',
  'PreparedQuery.Apply',
  'ConfigEntry.Apply',
  'Operator.AutopilotSetConfiguration',
];

test('a session is opened', async () => {
  server.backend.stub('WriteSession.Open', () => '0123456789abcdef');
  expect(await send(server, 'PUT', '/v1/internal/proconsul/write-session')).toMatchObject({
    status: 200,
    text: '{"ID":"0123456789abcdef"}',
  });
});

test('request IDs round-trip', () => {
  const id = { session: '0123456789abcdef', sequence: 12, settledBelow: 7 };
  expect(formatRequestId(id)).toBe(ID);
  expect(parseRequestId(ID)).toEqual(id);
});
