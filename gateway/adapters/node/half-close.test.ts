/** A client that closes its sending side, as `nc -N` does, on both HTTP/1 parsers and with TLS. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { selfSigned } from '../../../shared/testing/self-signed.ts';
import { FakePool } from '../../testing/fake-pool.ts';
import { testSettings } from '../../testing/harness.ts';
import { type RunningGateway, startGateway } from './start.ts';

const identity = selfSigned();

describe.each(identity === undefined ? ['TCP'] : ['TCP', 'TLS'])('over %s', (transport) => {
  const folder = mkdtempSync(join(tmpdir(), 'half-close-'));
  let pool: FakePool;
  let gateway: RunningGateway;

  beforeAll(async () => {
    pool = await FakePool.start(['s1']);
    const pem = join(folder, 'identity.pem');
    writeFileSync(pem, `${identity?.key}${identity?.cert}`);
    const tls = transport === 'TLS' ? { tlsCertPath: pem, tlsKeyPath: pem } : {};
    const settings = testSettings([pool.node('s1').url], tls);
    gateway = await startGateway({ settings, logger: silentLogger, env: pool.env });
    await eventually(async () => (await send('GET /ready HTTP/1.0\r\n\r\n')).includes(' 200 '), 'readiness');
  });
  afterAll(async () => {
    await gateway.stop();
    await pool.stop();
    rmSync(folder, { recursive: true });
  });

  function open() {
    const address = { host: '127.0.0.1', port: Number(new URL(gateway.url).port) };
    if (transport === 'TCP') return connect(address);
    return connectTls({ ...address, ca: identity?.cert, servername: 'localhost' });
  }
  /** Resolves when the gateway has closed the connection. */
  const send = (requests: string) => text(open().end(requests));

  test('a plaintext request gets a response', async () => {
    const port = Number(new URL(gateway.url).port);
    // Enough at once that some wait in the queue of new connections.
    const requests = Array.from({ length: 50 }, () =>
      text(connect(port, '127.0.0.1').end('GET /health HTTP/1.0\r\n\r\n')),
    );
    const expected = transport === 'TLS' ? / 400 .*Client sent an HTTP request to an HTTPS server/s : / 200 /;
    for (const response of await Promise.all(requests)) expect(response).toMatch(expected);
  });

  // `Expect` is one of the headers that the fast path leaves to node:http.
  describe.each(['', 'Expect: 100-continue\r\n'])('with the header %j', (header) => {
    const head = (line: string) => `${line} HTTP/1.1\r\nHost: x\r\n${header}`;
    const get = (target: string) => `${head(`GET ${target}`)}\r\n`;
    const put = `${head('PUT /v1/kv/a')}Content-Length: 1\r\n\r\nv`;

    test('a write and the read after it get their responses', async () => {
      expect(await send(put + get('/v1/kv/a'))).toMatch(/200 OK.*true.*200 OK.*"Key":"a"/s);
    });

    test('a pipelined blocking query ends the connection', async () => {
      const responses = await send(put + get('/v1/kv/never?index=999999'));
      expect(responses.match(/ [2-5]\d\d /g)).toEqual([' 200 ']);
    });

    test.each(['/v1/kv/held?index=999999', '/v1/agent/monitor'])(
      '%s is cancelled upstream',
      async (target) => {
        let state = 'not sent';
        pool.override = (_, { url = '' }, response) => {
          if (!url.startsWith(target)) return false;
          state = 'open';
          response.on('close', () => (state = 'closed'));
          return true;
        };
        const socket = open().on('error', () => undefined);
        socket.resume().write(get(target));
        await eventually(() => state === 'open', 'the upstream request');
        socket.end();
        await eventually(() => state === 'closed' && socket.destroyed, 'the cancellation');
      },
    );
  });
});
