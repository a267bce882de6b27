/** Sends the same requests to the fast path and to node:http, and compares the bytes that a client receives. */

import { once } from 'node:events';
import { connect } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { openListeners } from './listeners.ts';
import { beginResponse, writeAll, writeResponse } from './respond.ts';

const respondWith =
  (status, body, ...headers) =>
  (response) =>
    writeResponse(response, status, [...headers], body, Buffer.byteLength(body));

/** One part per event loop turn, because node:http merges the chunks of a turn. */
async function* paced(parts) {
  for (const part of parts) {
    yield part;
    await new Promise(setImmediate);
  }
}

const streamOf =
  (...parts) =>
  (response) => {
    beginResponse(response, 200, []);
    void writeAll(response, paced(parts));
  };

const RESPONSES = {
  empty: respondWith(200, ''),
  text: respondWith(404, 'größer', 'X-Name', 'ä', 'X-Name', 'b'),
  bytes: respondWith(200, Buffer.alloc(8000, 0xe4)),
  large: respondWith(200, Buffer.alloc(3_000_000, 'abc')),
  unmodified: respondWith(304, '', 'Etag', '"a"'),
  dated: respondWith(200, 'a', 'Date', 'today'),
  stream: streamOf('größer', new Uint8Array(0), Buffer.alloc(100_000, 'x')),
  'empty-stream': streamOf(),
  'bad-value': (response) => respondOrFail(response, 'X-Name', 'a\r\nX-Injected: 1'),
  'bad-name': (response) => respondOrFail(response, 'X Name', 'a'),
  closing: respondWith(200, 'last', 'Connection', 'close'),
};

function respondOrFail(response, ...headers) {
  try {
    respondWith(200, 'sent', ...headers)(response);
  } catch (error) {
    respondWith(200, error.code)(response);
  }
}

async function listen(respond = (name, response) => RESPONSES[name](response)) {
  const parsers = [];
  const listeners = await openListeners({
    listen: [{ host: '127.0.0.1', port: 0 }],
    settings: { blockEndpoints: [], maxConnectionsPerClient: 0, maxHeaderBytes: 1 << 20 },
    clock: realEnv.clock,
    dispatch(incoming, response) {
      parsers.push('body' in incoming ? 'fast' : 'node');
      respond(incoming.url.slice('/v1/'.length), response);
    },
  });
  onTestFinished(() => listeners.close(0));
  const open = () => {
    const socket = connect({ port: listeners.addresses[0].port, host: '127.0.0.1', allowHalfOpen: true });
    onTestFinished(() => void socket.destroy());
    return socket;
  };
  return { listeners, open, parsers };
}

const request = (name, headers = '') => `GET /v1/${name} HTTP/1.1\r\nHost: a\r\n${headers}\r\n`;

/** Ignores the order of headers and the time. */
async function received(socket) {
  const text = Buffer.concat(await socket.toArray()).toString('latin1');
  return text.replaceAll(/HTTP\/1\.1 .*?\r\n\r\n/gs, (head) =>
    head
      .replace(/^Date: \w{3}, .* GMT$/m, 'Date')
      .split('\r\n')
      .sort()
      .join('\n'),
  );
}

test.each(Object.keys(RESPONSES).slice(0, -1))(
  'the response "%s" is the same as from node:http',
  async (name) => {
    const { open, parsers } = await listen();
    const exchange = (headers) => {
      const socket = open();
      socket.write(request(name, headers) + request(name) + request('closing'));
      return received(socket);
    };
    const fast = await exchange('');
    expect(fast).toMatch(/last$/);
    expect(fast).toBe(await exchange('TE: trailers\r\n'));
    expect(parsers).toEqual(['fast', 'fast', 'fast', 'node', 'node', 'node']);
  },
);

test('an incomplete request goes to node:http, which rejects a malformed one at once', async () => {
  const socket = (await listen()).open();
  socket.write('\x16\x03\x01');
  expect(await received(socket)).toMatch(/400 Bad Request$/);
});

test('a client that does not read gets one response at a time', async () => {
  let served = 0;
  const { open } = await listen((name, response) => {
    if (name === 'huge') served++;
    respondWith(200, 'x'.repeat(name === 'huge' ? 32 << 20 : 1))(response);
  });
  const [socket, other] = [open().pause(), open()];
  for (let n = 0; n < 3; n++) {
    await new Promise((resolve) => socket.write(request('huge'), resolve));
    await eventually(() => served > 0, 'the first request');
    // A round trip on another connection lets the server read the request.
    other.write(request('small'));
    await once(other, 'data');
  }
  expect(served).toBe(1);
  socket.resume();
  await eventually(() => served === 3, 'the other requests');
});

test.each(['end', 'destroy'])("a client's %s() closes an unfinished response", async (method) => {
  const responses = [];
  const socket = (await listen((_, response) => responses.push(response))).open();
  socket.write(request('any'));
  const response = await eventually(() => responses[0], 'the request');
  socket[method]();
  await new Promise((resolve) => response.once('close', resolve));
  expect(response).toMatchObject({ destroyed: true, writableFinished: false });
});

test('closing does not wait for an idle client to close its side', async () => {
  const { listeners, open } = await listen();
  const socket = open();
  socket.write(request('empty'));
  await once(socket, 'data');
  await Promise.all([listeners.close(3_600_000), once(socket, 'end')]);
});
