/**
 * Process exit and signal handling of the CLI.
 *
 * @module-tag e2e
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { afterEach, expect, test } from 'vitest';
import { type FakeAgent, type FakeResponse, startFakeAgent } from './cli/testing/fake-agent.ts';

const MAIN = fileURLToPath(new URL('main.ts', import.meta.url));

let agent: FakeAgent | undefined;
afterEach(() => agent?.close());

interface Ended {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly err: string;
}

function start(args: readonly string[]) {
  const child = spawn(process.execPath, [MAIN, ...args], {
    env: { ...process.env, CONSUL_HTTP_ADDR: agent?.address },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  let err = '';
  child.stderr.on('data', (chunk: Buffer) => {
    err += chunk.toString();
  });
  const ended = once(child, 'close').then(([code, signal]): Ended => ({ code, signal, err }));
  return { child, ended };
}

test('a signal terminates a command that is waiting for a response', async () => {
  const requested = Promise.withResolvers<void>();
  agent = await startFakeAgent({
    'GET /v1/kv/*': () => {
      requested.resolve();
      return new Promise(() => undefined);
    },
  });
  const { child, ended } = start(['kv', 'get', 'a']);
  await requested.promise;
  child.kill('SIGINT');
  expect(await ended).toEqual({ code: null, signal: 'SIGINT', err: '' });
});

test('SIGUSR1 does not start the inspector', async () => {
  const requested = Promise.withResolvers<void>();
  const response = Promise.withResolvers<FakeResponse>();
  agent = await startFakeAgent({
    'GET /v1/kv/*': () => {
      requested.resolve();
      return response.promise;
    },
  });
  const { child, ended } = start(['kv', 'get', 'a']);
  await requested.promise;
  child.kill('SIGUSR1');
  response.resolve({ status: 404 });
  expect(await ended).toEqual({ code: 1, signal: null, err: 'Error! No key exists at: a\n' });
});

test('a failed command exits while its response is still streaming', async () => {
  agent = await startFakeAgent({ 'GET /v1/snapshot': { body: 'begin', staysOpen: true } });
  const { ended } = start(['snapshot', 'save', '/nonexistent/folder/x']);
  expect(await ended).toEqual({
    code: 1,
    signal: null,
    err: 'Error writing unverified snapshot file: open /nonexistent/folder/x.unverified: no such file or directory\n',
  });
});
