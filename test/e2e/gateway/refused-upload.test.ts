/** The packaged Worker in workerd, in front of an agent whose connection resets before its 413 is read. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { request } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../agent-process.ts';
import { type RunningWorker, startWorker } from '../workerd.ts';

const folder = temporaryFolder();
let worker: RunningWorker;
let [limitBytes, resets] = [0, 0];
/** The bytes that each upload has delivered. */
let uploads: number[] = [];

/** Like Consul, it judges the declared length. */
const agent = createServer((incoming, response) => {
  if (incoming.url === '/v1/status/leader') return response.end('"127.0.0.1:8300"');
  if (incoming.method !== 'PUT') return response.writeHead(404).end();
  const i = uploads.push(0) - 1;
  if (resets-- > 0) return incoming.once('data', () => incoming.socket.resetAndDestroy());
  if (Number(incoming.headers['content-length']) > limitBytes)
    return response.writeHead(413, { Connection: 'close' }).end('too large');
  incoming.on('data', ({ length }) => (uploads[i] += length)).on('end', () => response.end('true'));
});

beforeAll(async () => {
  await once(agent.listen(0, '127.0.0.1'), 'listening');
  worker = await startWorker(folder.path, { GATEWAY_NODES: `http://127.0.0.1:${agent.address().port}` });
});
beforeEach(() => {
  uploads = [];
});
afterAll(async () => {
  await worker?.[Symbol.asyncDispose]();
  agent.close().closeAllConnections();
  folder.remove();
});

const BYTES = 3_000_000;
const upload = (path: string) => request(`${worker.url}/v1/${path}`, { body: new Uint8Array(BYTES) });

test.each(['kv/big', 'txn'])("reports the agent's refusal at %s", async (path) => {
  [limitBytes, resets] = [BYTES - 1, 1];
  expect(await upload(path)).toMatchObject({ status: 413, text: 'too large' });
});

test('sends a value that the agent accepts once', async () => {
  [limitBytes, resets] = [BYTES, 0];
  expect(await upload('kv/big')).toMatchObject({ status: 200 });
  expect(uploads).toEqual([BYTES]);
});

test('keeps the unknown outcome if the size was not the cause, and writes nothing', async () => {
  [limitBytes, resets] = [BYTES, 1];
  expect(await upload('kv/big')).toMatchObject({ status: 502 });
  expect(uploads).toEqual([0, 1]);
});

test('does not begin a second restore', async () => {
  [limitBytes, resets] = [BYTES, 1];
  expect(await upload('snapshot')).toMatchObject({ status: 502 });
  expect(uploads).toEqual([0]);
});
