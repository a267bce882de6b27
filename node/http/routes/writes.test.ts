import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { refused } from '../../../shared/errors.ts';
import { DEFAULT_HTTP_CONFIG, send, startTestServer, type TestServer } from '../testing/test-server.ts';

let server: TestServer;

beforeAll(async () => {
  server = await startTestServer();
  const { backend } = server;
  backend.stub('Catalog.Register', () => true);
  backend.stub('Catalog.Deregister', () => true);
  backend.stub('Session.Create', () => 'the-id');
  backend.stub('Session.Destroy', () => true);
  backend.stub('Coordinate.Update', () => true);
  backend.stub('Operator.RaftRemovePeer', () => true);
});

afterAll(() => server.server.close());

const put = (path: string, body?: string) => send(server, 'PUT', path, body === undefined ? {} : { body });

describe('catalog register', () => {
  test('fields, defaults and the datacenter of the body', async () => {
    const body = {
      node: 'x',
      Address: '10.0.0.1',
      Datacenter: 'dc2',
      NodeMeta: { b: '1', a: '2' },
      Service: { Service: 'web', Port: 80, Weights: { Passing: -1 } },
      Check: {
        Name: 'c',
        Definition: { Interval: '10s', Timeout: 5_000_000_000, TTL: '1s', Header: { A: ['b'] }, Odd: 1 },
      },
    };
    expect(await put('/v1/catalog/register', JSON.stringify(body))).toMatchObject({
      status: 200,
      text: 'true',
    });
    const call = server.backend.lastCall();
    expect(call.options).toEqual({ datacenter: 'dc2', token: '', callerAddress: '127.0.0.1' });
    expect(call.args).toEqual({
      Datacenter: 'dc2',
      ID: '',
      Node: 'x',
      Address: '10.0.0.1',
      TaggedAddresses: null,
      NodeMeta: { a: '2', b: '1' },
      Service: {
        ID: '',
        Service: 'web',
        Tags: null,
        Address: '',
        Meta: null,
        Port: 80,
        // The servers normalize invalid weights.
        Weights: { Passing: -1, Warning: 0 },
        EnableTagOverride: false,
        Proxy: { Mode: '', MeshGateway: {}, Expose: {} },
        Connect: {},
        PeerName: '',
      },
      Check: {
        Node: '',
        CheckID: '',
        Name: 'c',
        Status: '',
        Notes: '',
        Output: '',
        ServiceID: '',
        ServiceName: '',
        ServiceTags: null,
        Type: '',
        Interval: '',
        Timeout: '',
        ExposedPort: 0,
        Definition: { Interval: '10s', Timeout: '5s', Header: { A: ['b'] }, TTL: 1_000_000_000 },
      },
      Checks: null,
      SkipNodeUpdate: false,
    });
  });

  test.each([
    ['', 'EOF'],
    ['{', 'unexpected EOF'],
    ['x', "invalid character 'x' looking for beginning of value"],
    ['{"Foo":1}', 'json: unknown field "Foo"'],
    [
      '{"Namespace":"a"}',
      'json: unknown field "Namespace" - Namespaces are a Consul Enterprise feature\nTo separate teams and environments, see docs/operate/teams.md',
    ],
    ['{"Check":{"Definition":{"Interval":"x"}}}', 'time: invalid duration "x"'],
  ])('%j', async (body, message) => {
    for (const path of ['/v1/catalog/register', '/v1/catalog/deregister'])
      if (path.endsWith('/register') || !body.includes('Check'))
        expect(await put(path, body)).toMatchObject({
          status: 400,
          text: `Request decode failed: ${message}`,
        });
  });

  test('passes on the server error', async () => {
    server.backend.stub('Catalog.Register', () => {
      throw refused('Must provide node');
    });
    expect(await put('/v1/catalog/register', '{}')).toMatchObject({ status: 500, text: 'Must provide node' });
  });

  test('deregister', async () => {
    await put('/v1/catalog/deregister', '{"Node":"x","ServiceID":"s","Address":"ignored"}');
    expect(server.backend.lastCall().args).toEqual({
      Datacenter: '',
      Node: 'x',
      ServiceID: 's',
      CheckID: '',
    });
  });
});

describe('session', () => {
  const DEFAULTS = {
    Name: '',
    Node: 'n1',
    LockDelay: 15e9,
    Behavior: 'release',
    TTL: '',
    NodeChecks: ['serfHealth'],
    ServiceChecks: null,
  };

  test.each([
    [undefined, {}],
    ['{}', {}],
    ['{"Odd":1,"Name":"s","TTL":"10s"}', { Name: 's', TTL: '10s' }],
    ['{"LockDelay":"30s"}', { LockDelay: 30e9 }],
    ['{"LockDelay":5}', { LockDelay: 5e9 }],
    ['{"LockDelay":5000000}', { LockDelay: 5e6 }],
    ['{"LockDelay":"-5s"}', { LockDelay: -5e18 }],
    ['{"Checks":[],"NodeChecks":["a"]}', { NodeChecks: [] }],
    ['{"Checks":["serfHealth"],"NodeChecks":["a"]}', { NodeChecks: ['a'] }],
    ['{"Checks":["b"],"NodeChecks":["a"]}', { Checks: ['b'], NodeChecks: ['a'] }],
    ['{"Checks":["b"]}', { Checks: ['b'] }],
    ['{"Checks":["b"],"NodeChecks":[]}', { NodeChecks: [] }],
    ['{"Checks":null,"NodeChecks":null}', { NodeChecks: [] }],
    ['{"Checks":null}', { NodeChecks: [] }],
    ['{"Checks":null,"NodeChecks":["serfHealth"]}', {}],
    // An empty node name is forwarded for the servers to reject.
    ['{"Node":""}', { Node: '' }],
    ['{"Node":null}', {}],
    // So is a malformed TTL.
    ['{"TTL":"abc"}', { TTL: 'abc' }],
    [
      '{"ServiceChecks":[{"ID":"a","More":1}],"Node":"x","Behavior":"delete"}',
      { ServiceChecks: [{ ID: 'a', Namespace: '' }], Node: 'x', Behavior: 'delete' },
    ],
  ])('create %s', async (body, args) => {
    expect(await put('/v1/session/create', body)).toMatchObject({ status: 200, text: '{"ID":"the-id"}' });
    expect(server.backend.lastCall().args).toEqual({ ...DEFAULTS, ...args });
  });

  test.each([
    ['{', 'unexpected EOF'],
    ['[]', 'json: cannot unmarshal array into Go value of type struct'],
    ['{"LockDelay":"abc"}', 'time: invalid duration "abc"'],
    ['{"Checks":"x"}', 'json: cannot unmarshal string into Go struct field .Checks of type []'],
    ['{"Node":1}', 'json: cannot unmarshal number into Go struct field .Node of type string'],
  ])('create %s is refused', async (body, message) => {
    expect(await put('/v1/session/create', body)).toMatchObject({
      status: 400,
      text: `Request decode failed: ${message}`,
    });
  });

  test.each([
    ['{"Checks":null}', true],
    ['{"Checks":null,"TTL":"0s"}', true],
    ['{"Checks":null,"TTL":"10s"}', false],
    ['{"Checks":null,"NodeChecks":["a"]}', false],
    ['{"Checks":null,"ServiceChecks":[{"ID":"a"}]}', false],
    ['{"Checks":[]}', false],
  ])('create %s warns that nothing ends the session: %s', async (body, isWarned) => {
    const { headers } = await put('/v1/session/create', body);
    expect(/outlive a failure/.test(headers['x-proconsul-warning'] ?? '')).toBe(isWarned);
  });

  test.each([
    ['', true],
    ['{"Name":"leader"}', true],
    ['{"Name":"leader","TTL":"10s"}', false],
    ['{"Node":"n1"}', false],
    ['{"NodeChecks":["serfHealth","a"]}', false],
    ['{"Checks":["a"]}', false],
    ['{"ServiceChecks":[{"ID":"a"}]}', false],
    ['{"Checks":[]}', false],
  ])('create %s through a gateway warns that nothing ends the session: %s', async (body, isWarned) => {
    const floating = { 'X-Proconsul-Floating': '1' };
    const { headers, status } = await send(server, 'PUT', '/v1/session/create', { body, headers: floating });
    expect([status, /outlive a failure/.test(headers['x-proconsul-warning'] ?? '')]).toEqual([200, isWarned]);
  });

  test('destroy and renew', async () => {
    expect(await put('/v1/session/destroy/x?dc=dc2')).toMatchObject({ status: 200, text: 'true' });
    expect(server.backend.lastCall()).toMatchObject({ args: { id: 'x' }, options: { datacenter: 'dc2' } });
    server.backend.stub('Session.Renew', () => []);
    const missed = await put('/v1/session/renew/x');
    expect(missed).toMatchObject({ status: 404, text: "Session id 'x' not found" });
    server.backend.stub('Session.Renew', () => [{ ID: 'x' }]);
    expect(await put('/v1/session/renew/x')).toMatchObject({ status: 200, text: '[{"ID":"x"}]' });
    expect(await put('/v1/session/renew/')).toMatchObject({ status: 400, text: 'Missing session' });
    expect(await put('/v1/session/destroy/')).toMatchObject({ status: 400, text: 'Missing session' });
  });
});

describe('coordinate', () => {
  const coord = { Vec: [0.5, 0, 0, 0, 0, 0, 0, 0], Error: 0.5, Adjustment: 0, Height: 1e-5 };

  test('update', async () => {
    const body = JSON.stringify({ Node: 'x', Coord: coord });
    const res = await put('/v1/coordinate/update', body);
    expect(res).toMatchObject({ status: 200, text: '' });
    expect(res.headers['content-type']).toBeUndefined();
    expect(server.backend.lastCall().args).toEqual({ node: 'x', coordinate: coord });
  });

  test.each([
    ['', 'dc2'],
    ['?dc=dc3', 'dc3'],
  ])('update%s goes to the datacenter %s', async (query, datacenter) => {
    const body = JSON.stringify({ Node: 'x', Coord: coord, Datacenter: 'dc2' });
    await put(`/v1/coordinate/update${query}`, body);
    expect(server.backend.lastCall().options).toMatchObject({ datacenter });
  });

  test.each([
    ['', 'Request decode failed: EOF'],
    ['{"Node":"x"}', 'Request decode failed: Coord is missing'],
  ])('%j is refused', async (body, text) => {
    expect(await put('/v1/coordinate/update', body)).toMatchObject({ status: 400, text });
  });

  test('one node is shown, a missing one is a bare 404', async () => {
    const entry = { Node: 'Web', Segment: '', Coord: coord };
    server.backend.stub('Coordinate.Node', ({ node }: { node: string }) => (node === 'other' ? [] : [entry]));
    server.backend.stub('Coordinate.ListNodes', () => [entry]);
    const found = await send(server, 'GET', '/v1/coordinate/node/wEB');
    expect(JSON.parse(found.text)).toEqual([{ Node: 'Web', Segment: '', Coord: coord }]);
    expect(found.headers['x-consul-index']).toBe('7');
    for (const path of ['/v1/coordinate/node/other', '/v1/coordinate/node/Web?segment=a']) {
      const missed = await send(server, 'GET', path);
      expect(missed).toMatchObject({ status: 404, text: '' });
      expect(missed.headers['x-consul-index']).toBeUndefined();
    }
    expect((await send(server, 'GET', '/v1/coordinate/nodes?segment=a')).text).toBe('[]');
  });

  test('may be disabled', async () => {
    server.server.configure({ ...DEFAULT_HTTP_CONFIG, disableCoordinates: true });
    const res = await put('/v1/coordinate/update', '{}');
    server.server.configure(DEFAULT_HTTP_CONFIG);
    expect(res).toMatchObject({ status: 401, text: 'Coordinate support disabled' });
  });
});

describe('raft peers', () => {
  test.each([
    ['', "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove"],
    ['?id=a&address=b', 'Must specify only one of ?id or ?address'],
  ])('%s is refused', async (query, text) => {
    expect(await send(server, 'DELETE', `/v1/operator/raft/peer${query}`)).toMatchObject({
      status: 400,
      text,
    });
  });

  test('removal', async () => {
    const res = await send(server, 'DELETE', '/v1/operator/raft/peer?address=10.0.0.1:8300');
    expect(res).toMatchObject({ status: 200, text: '' });
    expect(server.backend.lastCall().args).toEqual({ id: '', address: '10.0.0.1:8300' });
  });
});

test.each([
  ['PUT', '/v1/acl/bootstrap', 401],
  ['GET', '/v1/acl/token/self', 401],
  ['PUT', '/v1/acl/token/self', 405],
  ['DELETE', '/v1/acl/policy/x', 401],
  ['POST', '/v1/acl/login', 401],
  ['POST', '/v1/internal/acl/authorize', 401],
])('%s %s while access control is off', async (method, path, status) => {
  const text = status === 401 ? 'ACL support disabled' : `method ${method} not allowed`;
  expect(await send(server, method, path)).toMatchObject({ status, text });
});

test.each([
  ['0001-01-01T00:00:00Z', ''],
  ['0001-01-01T00:00:00+00:00', ''],
  ['2030-01-01T00:00:00Z', '2030-01-01T00:00:00Z'],
])("a token's expiration time %s is passed on as %j", async (given, ExpirationTime) => {
  const secured = await startTestServer({ acl: { ...DEFAULT_HTTP_CONFIG.acl, enabled: true } });
  onTestFinished(() => secured.server.close());
  secured.backend.stub('ACL.TokenSet', () => ({}));
  await send(secured, 'PUT', '/v1/acl/token', { body: JSON.stringify({ ExpirationTime: given }) });
  expect(secured.backend.lastCall().args.token).toMatchObject({ ExpirationTime });
});

test.each([
  ['/v1/catalog/deregister', { Node: 'a', PeerName: 'other' }, 'PeerName'],
  ['/v1/txn', [{ KV: { Verb: 'set', Key: 'a', Partition: 'other' } }], 'Partition'],
  ['/v1/txn', [{ Node: { Verb: 'delete', Node: { Node: 'a', peername: 'other' } } }], 'peername'],
])('%s refuses a peer or partition that it cannot honour (%#)', async (path, body, field) => {
  const { status, text } = await put(path, JSON.stringify(body));
  expect([status, text]).toEqual([400, expect.stringContaining(`unknown field "${field}"`)]);
});
