/** Lists more than V8's longest string can hold. */

import { constants } from 'node:buffer';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Readable } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../../../shared/env.ts';
import { dispatch } from '../../dispatch.ts';
import { rootCommand } from '../../root.ts';
import { runCli } from '../../testing/run-cli.ts';

const VALUE = btoa('v'.repeat(510_000));
const KEYS = Array.from(
  { length: Math.ceil(constants.MAX_STRING_LENGTH / VALUE.length) },
  (_, i) => `k/${i}`,
);

/** @param isCut whether the connection closes after the keys, before the end of the response */
async function agentWith(keys: string[], isCut = false): Promise<string> {
  const server = createServer(({ url }, response) => {
    if (!url.startsWith('/v1/kv/k')) return response.writeHead(404).end();
    const items = keys
      .values()
      .map((key, i) => `${i ? ',' : '['}{"Key":"${key}","Flags":0,"Value":"${VALUE}"}`);
    const end = () => (isCut ? response.socket.end() : response.end(']'));
    Readable.from(items).on('end', end).pipe(response, { end: false });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `127.0.0.1:${server.address().port}`;
}

test('kv export prints every key', { tags: ['long'] }, async () => {
  const [printed, expected] = [createHash('sha1'), createHash('sha1')];
  const env = { CONSUL_HTTP_ADDR: await agentWith(KEYS) };
  const io = { out: (text) => printed.update(text), err: expect.fail, env, clock: realEnv.clock };
  expect(await dispatch(rootCommand, ['kv', 'export', 'k'], io)).toBe(0);
  for (const [i, key] of KEYS.entries())
    expected.update(
      `${i ? ',' : '['}\n\t{\n\t\t"key": "${key}",\n\t\t"flags": 0,\n\t\t"value": "${VALUE}"\n\t}`,
    );
  expect(printed.digest('hex')).toBe(expected.update('\n]\n').digest('hex'));
});

test.each(['kv export k', 'kv get -recurse k', 'export -format json -prefix k -prefix k/'])(
  '%s prints each key of several batches once, and nothing of an incomplete response',
  async (line) => {
    const keys = KEYS.slice(0, 16);
    const whole = await runCli(line.split(' '), { address: await agentWith(keys) });
    expect(whole.out.match(/k\/\d+/g)).toEqual(keys);
    const cut = await runCli(line.split(' '), { address: await agentWith(keys, true) });
    expect(cut).toEqual({ code: 1, out: '', err: expect.stringContaining('unexpected EOF') });
  },
);
