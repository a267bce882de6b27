/** The outbound HTTP client against loopback servers and a loopback proxy. */

import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { sendRequest } from '../lib/http-client.ts';
import { testCa } from '../tls/testing/certificates.ts';
import { closed, listenOnLoopback } from './testing/loopback.ts';

const authority = testCa();
const identity = await authority.issue('service.invalid');
const tls = { ca: authority.cert };
afterEach(() => vi.unstubAllEnvs());

/** `/STATUS?LOCATION` redirects, and `/` echoes the request. */
const respond: http.RequestListener = async (request, response) => {
  const [, status = 200, location = ''] = /^\/(\d+)\??(.*)/.exec(request.url ?? '') ?? [];
  response
    .writeHead(Number(status), { location })
    .end(`${request.method} ${request.headers.authorization} ${await text(request)}`);
};

async function listen(server = http.createServer(respond)): Promise<string> {
  onTestFinished(() => closed(server));
  return `${server instanceof https.Server ? 'https' : 'http'}://127.0.0.1:${await listenOnLoopback(server)}`;
}

test('follows redirects, but keeps credentials and bodies within the origin', async () => {
  const [url, other] = [await listen(), await listen()];
  const get = { headers: { authorization: 'secret' } };
  const put = { ...get, method: 'PUT', body: new Blob(['file']) };
  expect((await sendRequest(`${url}/302?/`, get)).text).toBe('GET secret ');
  expect((await sendRequest(`${url}/302?${other}`, get)).text).toBe('GET undefined ');
  expect(await sendRequest(`${url}/307?/`, put)).toMatchObject({ status: 200, text: 'PUT secret file' });
  expect((await sendRequest(`${url}/307?${other}`, put)).status).toBe(307);
  expect((await sendRequest(`${url}/302?/`, put)).status).toBe(302);
  await expect(sendRequest(`${url}/302`)).rejects.toThrow('stopped after 10 redirects');
  const secure = await listen(https.createServer(identity, respond));
  await expect(sendRequest(`${secure}/302?${url}`, { tls })).rejects.toThrow('refused a redirect from HTTPS');
});

test('bounds the response', async () => {
  await expect(sendRequest(await listen(), { maxBytes: 3 })).rejects.toThrow('returned more than 3 bytes');
});

test.each(['http', 'https'])('times out when an %s server stays silent', async (scheme) => {
  const { clock } = simulatedEnv(1);
  const server = http.createServer().on('clientError', () => undefined);
  const url = (await listen(server)).replace('http', scheme);
  const response = sendRequest(url, { clock, tls });
  await once(server, 'connection');
  clock.advance(10_000);
  await expect(response).rejects.toThrow(`${new URL(url).host} did not respond within 10 s`);
});

test('tunnels through HTTPS_PROXY and still verifies the server', async () => {
  const service = https.createServer(identity, respond);
  const tunnels: string[] = [];
  const proxy = http.createServer().on('connect', ({ url, headers }, socket) => {
    tunnels.push(`${url} ${headers['proxy-authorization']}`);
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    service.emit('connection', socket);
    onTestFinished(() => void socket.destroy());
  });
  vi.stubEnv('HTTPS_PROXY', (await listen(proxy)).replace('//', '//u:p@'));
  vi.stubEnv('NO_PROXY', 'other.example');
  expect((await sendRequest('https://service.invalid/', { tls })).status).toBe(200);
  expect(tunnels).toEqual([`service.invalid:443 Basic ${btoa('u:p')}`]);
  await expect(sendRequest('https://wrong.invalid/', { tls })).rejects.toThrow('does not match');
});
