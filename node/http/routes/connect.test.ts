import { afterAll, beforeAll, expect, test } from 'vitest';
import { send, startTestServer, type TestServer } from '../testing/test-server.ts';

let server: TestServer;
let meshless: TestServer;
beforeAll(async () => {
  server = await startTestServer();
  meshless = await startTestServer({ connectEnabled: false });
});
afterAll(() => Promise.all([server.server.close(), meshless.server.close()]));

const OFF = 'Connect must be enabled in order to use this endpoint';

test.each([
  ['GET', '/v1/agent/connect/ca/leaf/', 400, 'Missing service name'],
  ['GET', '/v1/agent/connect/ca/leaf/web?ns=a', 400, /Invalid query parameter: "ns"/],
  ['GET', '/v1/connect/ca/roots?pem=x', 400, "The 'pem' query parameter must be a boolean value"],
  ['GET', '/v1/connect/intentions/some-id', 400, 'UUID must be 36 characters'],
  ['POST', '/v1/connect/intentions', 400, 'Failed to decode request body: EOF'],
  ['GET', '/v1/connect/intentions/match', 500, "required query parameter 'by' not set"],
  [
    'GET',
    '/v1/connect/intentions/match?by=x',
    500,
    "'by' parameter must be one of 'source' or 'destination'",
  ],
  ['GET', '/v1/connect/intentions/match?by=source', 500, "required query parameter 'name' not set"],
  ['GET', '/v1/connect/intentions/check', 500, "required query parameter 'source' not set"],
  ['GET', '/v1/connect/intentions/check?source=a', 500, "required query parameter 'destination' not set"],
  ['GET', '/v1/discovery-chain/', 400, 'Missing chain name'],
  ['POST', '/v1/discovery-chain/web', 500, OFF],
  ['PUT', '/v1/connect/intentions', 405, 'method PUT not allowed'],
])('%s %s returns %i %s', async (method, path, status, text) => {
  const res = await send(server, method, path);
  expect(res.status).toBe(status);
  expect(res.text).toMatch(text);
});

test.each(['/v1/connect/ca/roots', '/v1/connect/ca/configuration', '/v1/connect/intentions'])(
  '%s is disabled by connect.enabled = false and returns default metadata headers',
  async (path) => {
    expect(await send(meshless, 'GET', path)).toMatchObject({
      status: 500,
      text: OFF,
      headers: { 'x-consul-index': '1', 'x-consul-knownleader': 'false', 'x-consul-lastcontact': '0' },
    });
  },
);

test.each([
  ['', 'Request decode failed: EOF'],
  ['{}', 'Target service must be specified'],
  ['{"Target":"db","ClientCertURI":"web"}', 'ClientCertURI not a valid Connect identifier'],
  [
    '{"Target":"db","ClientCertURI":"spiffe://a.consul/agent/client/dc/dc1/id/web"}',
    'ClientCertURI not a valid Service identifier',
  ],
])('authorizing %j is refused', async (body, text) => {
  expect(await send(server, 'POST', '/v1/agent/connect/authorize', { body })).toMatchObject({
    status: 400,
    text,
  });
});

test('default_intention_policy overrides the ACL default when no intention matches', async () => {
  const refusing = await startTestServer({ defaultIntentionPolicy: 'deny' });
  const path = '/v1/connect/intentions/check?source=a&destination=b';
  for (const { backend } of [server, refusing]) backend.stub('ConfigEntry.List', () => []);
  try {
    expect((await send(server, 'GET', path)).text).toBe('{"Allowed":true}');
    expect((await send(refusing, 'GET', path)).text).toBe('{"Allowed":false}');
  } finally {
    await refusing.server.close();
  }
});

test('the text of a JavaScript exception stays out of the response', async () => {
  server.backend.stub('ConnectCA.Roots', () => ({}));
  expect(await send(server, 'GET', '/v1/connect/ca/roots')).toMatchObject({
    status: 500,
    text: 'internal error: see the log for details',
  });
});
