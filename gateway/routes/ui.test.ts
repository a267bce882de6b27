import { Hono } from 'hono';
import { expect, test } from 'vitest';
import { assembleUi } from '../../shared/http/ui-bundle.ts';
import { createLogger, silentLogger } from '../../shared/log.ts';
import { loadUiFiles } from '../adapters/node/ui-assets.ts';
import { uiRoutes } from './ui.ts';

const files = assembleUi((name) => new TextEncoder().encode(name), '/ui/');
const app = new Hono();
if (files !== undefined) app.route('/', uiRoutes(files));
app.all('*', (c) => c.text('agent'));

test.each(['/', '/ui'])('%s redirects to the UI', async (path) => {
  const response = await app.request(path);
  expect([response.status, response.headers.get('Location')]).toEqual([301, '/ui/']);
});

test.each([
  ['/ui/', 'index.html', 'text/html; charset=utf-8'],
  ['/ui/dc1/services/web', 'index.html', 'text/html; charset=utf-8'],
  ['/ui/dc1/kv/app.js', 'index.html', 'text/html; charset=utf-8'],
  ['/ui/app.js', 'app.js', 'text/javascript; charset=utf-8'],
  ['/ui/app.css?x', 'app.css', 'text/css; charset=utf-8'],
])('%s is %s', async (path, body, type) => {
  const response = await app.request(path);
  expect([response.status, await response.text(), response.headers.get('Content-Type')]).toEqual([
    200,
    body,
    type,
  ]);
  expect(response.headers.get('Content-Security-Policy')).toMatch(/^default-src 'self';/);
  expect(response.headers.get('X-Content-Type-Options')).toBe('nosniff');
});

test('a matching ETag gets 304', async () => {
  const etag = (await app.request('/ui/app.js')).headers.get('ETag') ?? '';
  const response = await app.request('/ui/app.js', { headers: { 'If-None-Match': etag } });
  expect([response.status, await response.text()]).toEqual([304, '']);
  expect((await app.request('/ui/app.css', { headers: { 'If-None-Match': etag } })).status).toBe(200);
});

test('other paths are proxied', async () => {
  expect(await (await app.request('/v1/kv/ui/')).text()).toBe('agent');
  expect(await (await app.request('/uix')).text()).toBe('agent');
  expect(await (await app.request('/ui/', { method: 'PUT' })).text()).toBe('agent');
});

test('a missing bundle logs the searched directories and serves build instructions', async () => {
  const lines: string[] = [];
  const sink = { wants: () => true, write: ({ message }: { message: string }) => lines.push(message) };
  const none = loadUiFiles(
    createLogger('gateway', [sink], () => 0),
    [new URL('file:///none/')],
  );
  expect(lines).toEqual([expect.stringContaining('not built')]);
  const bare = uiRoutes(none);
  const response = await bare.request('/ui/dc1/services');
  expect([response.status, await response.text()]).toEqual([200, expect.stringContaining('npm run build')]);
  expect(loadUiFiles(silentLogger, [])('app.js')).toBeUndefined();
});

test("the page names the gateway's DNS port, and is sent again when that changes", async () => {
  const bundle = assembleUi(() => new TextEncoder().encode('<base href="/">'), '/ui/');
  const first = await uiRoutes(bundle, 8610).request('/ui/');
  expect(await first.text()).toContain('data-dns-port="8610"');
  const headers = { 'If-None-Match': first.headers.get('ETag') };
  expect((await uiRoutes(bundle, 8610).request('/ui/', { headers })).status).toBe(304);
  expect((await uiRoutes(bundle, 53).request('/ui/', { headers })).status).toBe(200);
  expect(await (await uiRoutes(bundle).request('/ui/')).text()).toContain('data-dns-port="0"');
});
