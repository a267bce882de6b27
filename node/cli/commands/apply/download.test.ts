import { once } from 'node:events';
import { createServer } from 'node:net';
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../../../shared/testing/eventually.ts';
import { SimulatedClock } from '../../../../shared/testing/simulated-env.ts';
import { startFakeAgent } from '../../testing/fake-agent.ts';
import { NETBOX_TOKEN, startFakeNetbox } from '../../testing/fake-netbox.ts';
import { runApply, startFakeRegistry } from '../../testing/run-apply.ts';
import { runCli } from '../../testing/run-cli.ts';

const CSV = 'name,address,port\ndb,10.0.0.11,80\ndb,10.0.0.12,80';
const TARGETS = '[{"targets": ["10.0.0.11:80"], "labels": {"job": "db"}}]';
const KEY = 'example-key-0123456789';
const WITH_KEY = { env: { PROCONSUL_SOURCE_HEADERS: `X-Api-Key: ${KEY}` } };

async function serve(routes) {
  const server = await startFakeAgent(routes);
  onTestFinished(() => server.close());
  return { ...server, url: `http://${server.address}` };
}

/** Sends these bytes after the status line, and closes the connection. */
async function serveRaw(...parts) {
  const server = createServer((socket) =>
    socket.once('data', () =>
      socket.end(Buffer.concat(['HTTP/1.1 200 OK\r\n', ...parts].map((part) => Buffer.from(part)))),
    ),
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${server.address().port}/hosts`;
}

/** The owner starts with the instances of `CSV`. */
async function apply(url, flags = [], options = {}) {
  const registry = await startFakeRegistry((await runApply(CSV, '-yes')).instances);
  onTestFinished(() => registry.close());
  const args = ['apply', '-f', url, '-owner=a', '-yes', '-prune', ...flags];
  const run = await runCli(args, { address: registry.address, ...options });
  return { ...run, writes: registry.writes(), registry, ids: [...registry.stored.keys()].sort() };
}

const refusal = (text) => ({ code: 1, writes: [], err: expect.stringContaining(text) });
const UNCHANGED = { code: 0, writes: [], out: expect.stringContaining('2 unchanged') };

test("reads NetBox's devices with its token, and sends each token only to its own server", async () => {
  const netbox = await startFakeNetbox(['sw1', 'db1:9187', null]);
  onTestFinished(() => netbox.close());
  const flags = ['-service=node', '-port=9100', '-max-remove=2', '-token=registry-secret'];
  expect(await apply(netbox.url, flags)).toMatchObject(refusal('devices/: status 403 Forbidden'));
  const env = {
    PROCONSUL_SOURCE_HEADERS: `# NetBox\nAuthorization: Token ${NETBOX_TOKEN}\n`,
    CONSUL_HTTP_AUTH: 'u:p',
  };
  const { ids, registry, out, err } = await apply(netbox.url, flags, { env });
  expect(ids).toEqual(['node-db1-9187', 'node-sw1']);
  expect(registry.stored.get('node-sw1').Definition).toMatchObject({
    Port: 9100,
    Meta: { __meta_netbox_site: 'Campus A' },
  });
  expect(JSON.stringify(netbox.requests)).not.toMatch(/registry-secret|Basic/);
  expect(JSON.stringify(registry.requests) + out + err).not.toContain(NETBOX_TOKEN);
});

test('names the service after the path, and shows neither the query nor the user', async () => {
  const body = [{ targets: ['a1:1', 'a2/b'] }];
  const { address, requests } = await serve({ 'GET /*': { body } });
  const run = (path) =>
    apply(`http://me:example-pw@${address}${path}?key=example-pw#example-pw`, ['-max-remove=2']);
  const [named, unnamed] = [await run('/node.json'), await run('/devices/')];
  expect(named.ids).toEqual(['node-a1-1', 'node-a2-b']);
  expect(unnamed).toMatchObject(refusal('add -service NAME'));
  expect(named.out + named.err + unnamed.err).not.toContain('example-pw');
  expect(requests[0].headers.authorization).toBe(`Basic ${btoa('me:example-pw')}`);
});

const GZIP = { 'Content-Encoding': 'gzip' };
test.each([
  ['no content', { status: 204 }, 'status 204'],
  ['a part', { status: 206, body: CSV }, 'status 206'],
  ['an error that repeats the request', { status: 500, body: KEY }, 'status 500'],
  ['a page that repeats the request', { body: `x-api-key ${KEY}` }, 'repeats the credentials'],
  ['a login page', { body: '\uFEFF\n<!DOCTYPE html>\nlogin\n' }, 'HTML'],
  ['an empty body', { body: '' }, '-allow-empty'],
  ['an empty list', { body: [] }, '-allow-empty'],
  ['the empty list of a Go program', { body: 'null\n' }, '-allow-empty'],
  ...[
    'Unauthorized',
    'java.lang.NullPointerException',
    'Unauthorized.',
    'access_denied',
    'Error500',
    '错误',
    'error\ntimeout',
    'error:500',
    'Unauthorized code=401',
    'Unauthorized code=401 v=1.2',
    'Forbidden ip=203.0.113.7',
    'error=denied',
    'error=token.expired\n',
    'status=error\nmessage=denied',
  ].map((body) => [`the text ${JSON.stringify(body)}`, { body }, 'Nothing was changed']),
  ...Object.entries({
    'X-Next-Page': '2',
    'X-Total-Pages': '2',
    'X-Total-Count': '3',
    'Content-Range': '0-1/200',
  }).map(([name, value]) => [`a page with ${name}`, { headers: { [name]: value }, body: CSV }, 'pages']),
  ['broken JSON', { body: TARGETS.slice(0, -1) }, 'Nothing was changed'],
  [
    'a link to the next page',
    { headers: { Link: '<a>; rel=first, <b>; rel="next last"' }, body: CSV },
    'pages',
  ],
  [
    'a page of a REST API',
    { body: { count: 9, next: 'http://a/?offset=1', results: [] } },
    'plugin-prometheus-sd',
  ],
  ['gzip without its trailer', { headers: GZIP, body: gzipSync(CSV).subarray(0, -4) }, 'unexpected end'],
  ['the last page of a REST API', { body: { count: 0, next: null, results: [] } }, 'plugin-prometheus-sd'],
  ['an unknown encoding', { headers: { 'Content-Encoding': 'br' }, body: CSV }, 'Content-Encoding'],
  ['too much', { body: Buffer.alloc(17 << 20), staysOpen: true }, '16 MiB'],
  ['too much in gzip', { headers: GZIP, body: gzipSync(Buffer.alloc(17 << 20)) }, '16 MiB'],
  ['a loop of redirects', { status: 302, headers: { Location: '/hosts' } }, '10 redirects'],
])('%s changes nothing', async (_, response, reason) => {
  const { url } = await serve({ 'GET /hosts': response });
  const run = await apply(`${url}/hosts`, ['-service=db'], WITH_KEY);
  expect(run).toMatchObject(refusal(reason));
  expect(run.out + run.err).not.toContain(KEY);
});

test('the paging headers of a whole list are accepted', async () => {
  const headers = { 'X-Next-Page': '', 'X-Total-Pages': '1', 'X-Total-Count': '2', 'Content-Range': '0-1/2' };
  const { url } = await serve({
    'GET /hosts': { headers, body: CSV },
    'GET /groups': { headers, body: [...JSON.parse(TARGETS), { targets: [] }] },
  });
  expect(await apply(`${url}/hosts`)).toMatchObject(UNCHANGED);
  expect((await apply(`${url}/groups`)).code).toBe(0);
});

test('a plain list may have any host names', async () => {
  const { instances } = await runApply('web1', '-service=a -yes');
  for (const body of ['db1', 'address\ndb1', 'db1\n10.0.0.1/24', 'db1.dc1', 'https://db1/', 'db1\nWEB1:80']) {
    const { url } = await serve({ 'GET /hosts': { body } });
    const run = await runApply('[]', `-f=${url}/hosts -service=a -yes`, { instances, name: 'a.json' });
    expect(run.code, run.err).toBe(0);
  }
});

test.each([
  ['hosts', '{"all":{"hosts":{"web1":{},"web2":{}}}}'],
  ['hosts', 'all:\n  hosts:\n    web1:\n'],
  ['hosts', '[web]\r\nweb1\r\n'],
  ['hosts', 'web1 ansible_host=10.0.0.1'],
  ['hosts', '# Hosts\nweb1 rack=4'],
  ['hosts.ini', 'web1.dc1 rack=4'],
  ['settings', '# Settings\nERROR=denied'],
  ['settings', 'ERROR_HOST=db.example.com\nPORT=5432'],
  ['settings', 'export ERROR=denied'],
  ['app.conf', 'log.ERROR = off'],
  ['hosts', 'web1 ip=10.0.0.1\nweb2 ip=10.0.0.2'],
  ['app.env', 'ERROR=denied'],
  ['app.properties', 'log.ERROR: off'],
])('%s with the content %j is no error message', async (path, body) => {
  const { url } = await serve({ 'GET /*': { body } });
  const run = await apply(
    `${url}/${path}`,
    body.includes('web1') ? ['-service=db', '-max-remove=2'] : ['-max-remove=2'],
  );
  expect(run.out, run.err).toMatch(/^\+ .*(web1|ERROR)/m);
});

test('an error page among several URLs removes nothing', async () => {
  const { instances } = await runApply('h1\nh2\nh3', '-service=a -yes');
  const { url } = await serve({ 'GET /a': { body: 'h1' }, 'GET /b': { body: 'Unauthorized' } });
  const flags = `-f=${url}/b -service=a -yes -prune`;
  expect(await runApply('h1', flags, { instances })).toMatchObject(refusal('may be an error page'));
});

test.each([
  ['', CSV],
  ['aws-chunked', CSV],
  ['gzip,aws-chunked', gzipSync(CSV)],
])('the Content-Encoding %j of an object store is accepted', async (encoding, body) => {
  const head = `Content-Encoding: ${encoding}\r\nContent-Length: ${body.length}\r\n\r\n`;
  expect(await apply(await serveRaw(head, body))).toMatchObject(UNCHANGED);
});

test('sends a password without a user, and asks for JSON unless the path names another format', async () => {
  const { address, requests } = await serve({ 'GET /*': { body: CSV } });
  for (const path of ['hosts', 'hosts.csv']) await apply(`http://:example-pw@${address}/${path}`);
  expect(requests.map(({ headers }) => [headers.authorization, headers.accept])).toEqual([
    [`Basic ${btoa(':example-pw')}`, 'application/json, */*;q=0.9'],
    [`Basic ${btoa(':example-pw')}`, '*/*'],
  ]);
});

test.each(['Service Unavailable', '404 page not found', 'Error: denied\nReason: expired'])(
  '%j is no .properties file',
  async (body) => {
    const { url } = await serve({ 'GET /*': { body } });
    expect(await apply(`${url}/app.properties`)).toMatchObject(refusal('may be an error page'));
  },
);

test("a response that repeats the header of the URL's password is refused", async () => {
  const { address } = await serve({
    'GET /hosts': ({ headers }) => ({ body: `address\n10.0.0.1\nrejected ${headers.authorization}` }),
  });
  const run = await apply(`http://me:example-pw@${address}/hosts`, ['-service=db']);
  expect(run).toMatchObject(refusal('repeats the credentials'));
  expect(run.out + run.err).not.toContain(btoa('me:example-pw'));
});

const LONG = 'SECRET0123456789'.repeat(8);
test.each([
  ['a cookie', '', `Cookie: a=b; sessionid=${LONG}`],
  ['any header', '', `X-Access: ${LONG}`],
  ['a key in the query', `?api_key=${LONG}`, ''],
  ['any value of the query', `?t=${LONG}`, ''],
])('an error does not quote %s', async (_, query, PROCONSUL_SOURCE_HEADERS) => {
  const { url } = await serve({ 'GET /hosts': { body: `address\n10.0.0.1\ninvalid:${LONG}` } });
  const run = await apply(`${url}/hosts${query}`, ['-service=db'], { env: { PROCONSUL_SOURCE_HEADERS } });
  expect([run.code, run.out + run.err]).toEqual([1, expect.not.stringContaining('SECRET')]);
});

test('a list may repeat a filter of the query, but not the password', async () => {
  const { address } = await serve({ 'GET /hosts': { body: 'name,address\nnode-exporter,10.0.0.1' } });
  expect((await apply(`http://${address}/hosts?role=node-exporter`)).out).toContain('node-exporter-10.0.0.1');
  expect(await apply(`http://me:node-exporter@${address}/hosts`)).toMatchObject(refusal('credentials'));
});

test.each(['htps://', '', ' https://'])(
  'a URL that starts with %j is reported without its secrets',
  async (start) => {
    const run = await apply(`${start}u:SECRET@a.test/ok?token=SECRET`);
    expect([run, run.err]).toMatchObject([refusal('a.test/ok'), expect.not.stringContaining('SECRET')]);
  },
);

const CUT = CSV.slice(0, -4);
test.each([
  ['before its length', `Content-Length: ${CSV.length}\r\n\r\n${CUT}`],
  ['before its last chunk', `Transfer-Encoding: chunked\r\n\r\n${CUT.length.toString(16)}\r\n${CUT}\r\n`],
  ['within a chunk', `Transfer-Encoding: chunked\r\n\r\n${CSV.length.toString(16)}\r\n${CUT}`],
  ['with the connection', `\r\n${CUT}`],
])('a table that ends %s changes nothing', async (_, rest) => {
  for (const connection of ['close', 'keep-alive']) {
    const url = await serveRaw(`Connection: ${connection}\r\n${rest}`);
    expect(await apply(url)).toMatchObject(refusal(`${url}: `));
  }
});

test.each([
  ['a length', `Content-Length: ${CSV.length}\r\n\r\n`, CSV],
  ['a gzip trailer', 'Content-Encoding: gzip\r\n\r\n', gzipSync(CSV)],
  ['other links', `Link: </;rel=next>; rel="canonical"\r\nContent-Length: ${CSV.length}\r\n\r\n`, CSV],
])('a table with %s is complete', async (_, head, body) => {
  expect(await apply(`${await serveRaw(head, body)}?limit=0`)).toMatchObject(UNCHANGED);
});

test('JSON shows its own end', async () => {
  expect((await apply(await serveRaw(`\r\n${TARGETS}`))).ids).toEqual(['db-10.0.0.11-80']);
});

test('a response that stalls fails at the time limit', async () => {
  const { url, open } = await serve({ 'GET /hosts': { body: CSV, staysOpen: true } });
  const clock = new SimulatedClock();
  const run = apply(`${url}/hosts`, ['-source-timeout=7s'], { clock });
  await eventually(() => open.size > 0);
  clock.advance(7000);
  expect(await run).toMatchObject(refusal('did not respond within 7 s'));
});

test('one failed or empty URL stops the run, whatever the others have', async () => {
  const { url } = await serve({ 'GET /a': { body: TARGETS }, 'GET /empty': { body: [] } });
  expect(await apply(`${url}/a`, [`-f=${url}/missing`])).toMatchObject(refusal('/missing: status 404'));
  expect(await apply(`${url}/a`, [`-f=${url}/empty`])).toMatchObject(refusal('/empty has no entries'));
  expect((await apply(`${url}/a`, [`-f=${url}/empty`, '-allow-empty'])).ids).toHaveLength(1);
});

test('headers follow a redirect only within their origin, and a list read without them removes nothing by default', async () => {
  const redirect = (Location) => ({ status: 302, headers: { Location }, body: 'moved', staysOpen: true });
  const other = await serve({
    'GET /all': { body: CSV },
    'GET /less': { body: TARGETS },
    'GET /denied': { status: 401 },
  });
  const own = await serve({
    'GET /old/*': ({ path }) => redirect(path.replace('old', 'new')),
    'GET /new/*': ({ path }) => redirect(path.replace('/new', other.url)),
  });
  const run = (name, flags = [], options = WITH_KEY) => apply(`${own.url}/old/${name}`, flags, options);
  expect(await run('all')).toMatchObject(UNCHANGED);
  expect(own.requests.map(({ headers }) => headers['x-api-key'])).toEqual([KEY, KEY]);
  expect(await run('denied')).toMatchObject(refusal(`401 Unauthorized, after a redirect to ${other.url}`));
  expect(await run('less')).toMatchObject(
    refusal('may list less. Check that the input is complete. To proceed, use -max-remove 1.'),
  );
  expect((await run('less', ['-max-remove=1'])).ids).toHaveLength(1);
  expect((await run('less', [], {})).ids).toHaveLength(1);
  expect(JSON.stringify(other.requests)).not.toContain(KEY);
});

test.each([
  [KEY, [], 'line 1: expected "Name: value"'],
  [`A: b\nToken ${KEY}: c`, [], 'line 2: expected'],
  [`A: ${KEY}\u00a0x`, [], 'line 1: expected'],
  [`A: ${KEY}`, ['-f=http://127.0.0.1:2/'], 'would go to http://127.0.0.1:1 and http://127.0.0.1:2'],
  ['', [`-f=http://me:${KEY}@[/`], 'invalid URL'],
  ['', [`-header-file=Authorization: Token ${KEY}`], '-header-file: no such file'],
])(
  'refuses the headers %j with %j, without showing them',
  async (PROCONSUL_SOURCE_HEADERS, flags, reason) => {
    const run = await apply('http://127.0.0.1:1/', ['-every=1m', ...flags], {
      env: { PROCONSUL_SOURCE_HEADERS },
    });
    expect(run).toMatchObject(refusal(reason));
    expect(run.err).not.toContain(KEY);
  },
);
