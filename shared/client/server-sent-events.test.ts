import { expect, test } from 'vitest';
import { readEvents } from './server-sent-events.ts';

test.each(['\n', '\r\n'])('reads events whose lines end in %j', async (ending) => {
  const text = ': alive\n\nid: 1\n\ndata: a\ndata: é\n\nevent: kv\nid: 2\ndata: b\n\ndata: cut';
  const body = new Blob([text.replaceAll('\n', ending)]).stream();
  expect(await Array.fromAsync(readEvents(body, () => undefined))).toEqual([
    { event: 'message', data: 'a\né', lastId: '1' },
    { event: 'kv', data: 'b', lastId: '2' },
  ]);
});
