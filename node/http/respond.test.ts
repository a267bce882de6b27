import { expect, test } from 'vitest';
import { DIGEST_HEADER, parseHeaders } from '../../shared/wire/http.ts';
import type { Stream } from '../../shared/wire/stream.ts';
import { WireResponse } from './message.ts';
import { sendReply } from './respond.ts';

/** Sends conditional reads as a gateway does. Each returns the status. */
function conditionalReader(bodyBytes: number) {
  let known = 'none';
  return (index: number, fill: string): number => {
    let result = 0;
    const send = (status: number, head: string) => {
      result = status;
      const headers = parseHeaders(head);
      if (status === 200) known = headers[headers.indexOf(DIGEST_HEADER) + 1] ?? '';
    };
    const request = {
      method: 'GET',
      url: '/',
      rawHeaders: [DIGEST_HEADER, known],
      socket: {},
      body: Buffer.of(),
    };
    const reply = {
      status: 200,
      headers: ['X-Consul-Index', `${index}`],
      body: Buffer.alloc(bodyBytes, fill),
    };
    sendReply(request, new WireResponse({ send } as unknown as Stream, 'GET'), reply, [], false);
    return result;
  };
}

test('a response is omitted only if the gateway holds the same headers and body', () => {
  const read = conditionalReader(4096);
  expect([read(1, 'a'), read(1, 'a')]).toEqual([200, 304]);
  expect([read(2, 'a'), read(2, 'b'), read(2, 'b')]).toEqual([200, 200, 304]);
});

test('a large body is hashed only once its headers have stayed the same', () => {
  const read = conditionalReader(100_000);
  expect([read(1, 'a'), read(1, 'a')]).toEqual([200, 304]);
  expect([read(2, 'a'), read(2, 'b'), read(2, 'b'), read(2, 'c')]).toEqual([200, 200, 304, 200]);
  expect([read(3, 'c'), read(3, 'c'), read(3, 'c')]).toEqual([200, 200, 304]);
});
