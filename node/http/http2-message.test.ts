import { once } from 'node:events';
import { connect, constants, createServer } from 'node:http2';
import { expect, onTestFinished, test } from 'vitest';
import { Http2Response } from './http2-message.ts';

test('a cancelled response is unfinished, so that its blocking query ends', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const session = connect(`http://127.0.0.1:${server.address().port}`);
  onTestFinished(() => {
    session.destroy();
    server.close();
  });
  const request = session.request();
  const [stream] = await once(server, 'stream');
  const response = new Http2Response(stream, false);
  request.close(constants.NGHTTP2_CANCEL);
  await once(stream, 'close');
  expect(response.writableFinished).toBe(false);
});
