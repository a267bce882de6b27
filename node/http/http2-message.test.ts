import { once } from 'node:events';
import { connect, constants, createServer } from 'node:http2';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { bodyChunks, readBody } from './body.ts';
import { Http2Response, http2Request } from './http2-message.ts';

async function openSession() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const session = connect(`http://127.0.0.1:${server.address().port}`);
  onTestFinished(() => {
    session.destroy();
    server.close();
  });
  return { server, session };
}

test('a cancelled response is unfinished, so that its blocking query ends', async () => {
  const { server, session } = await openSession();
  const request = session.request();
  const [stream] = await once(server, 'stream');
  const response = new Http2Response(stream, false);
  request.close(constants.NGHTTP2_CANCEL);
  await once(stream, 'close');
  expect(response.writableFinished).toBe(false);
});

test("a request's peer can be logged after its connection has closed", async () => {
  const { server, session } = await openSession();
  session.request();
  const [stream, headers] = await once(server, 'stream');
  const [request, closed] = [http2Request(stream, headers), once(stream.session, 'close')];
  session.destroy();
  await closed;
  expect(request.socket.remoteAddress).toBe('127.0.0.1');
});

test.each([undefined, 8])('an upload that is cut short is rejected, with the length %s', async (length) => {
  const { server, session } = await openSession();
  session.request({ ':method': 'PUT', 'content-length': length }).write('half');
  const [stream, headers] = await once(server, 'stream');
  const body = readBody(http2Request(stream, headers), length, 1024);
  await once(stream, 'data');
  session.destroy();
  await expect(body).rejects.toThrow('unexpected EOF');
});

test('an upload that is refused halfway gets its whole response, and its stream closes', async () => {
  const { server, session } = await openSession();
  const request = session.request({ ':method': 'PUT' }).end(Buffer.alloc(1 << 20));
  const [stream, headers] = await once(server, 'stream');
  const closed = once(stream, 'close');
  const response = new Http2Response(stream, false);
  for await (const _ of bodyChunks(http2Request(stream, headers))) break;
  response.writeHead(500, []);
  response.end('not a snapshot');
  expect(await text(request.iterator({ destroyOnReturn: false }))).toBe('not a snapshot');
  await closed;
  expect(stream.rstCode).toBe(constants.NGHTTP2_NO_ERROR);
});
