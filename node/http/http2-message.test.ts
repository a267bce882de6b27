import { once } from 'node:events';
import { connect, constants, createServer } from 'node:http2';
import { expect, onTestFinished, test } from 'vitest';
import { readBody } from './body.ts';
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

test.each([undefined, 8])('an upload that is cut short is rejected, with the length %s', async (length) => {
  const { server, session } = await openSession();
  session.request({ ':method': 'PUT', 'content-length': length }).write('half');
  const [stream, headers] = await once(server, 'stream');
  const body = readBody(http2Request(stream, headers), length, 1024);
  await once(stream, 'data');
  session.destroy();
  await expect(body).rejects.toThrow('unexpected EOF');
});
