import { describe, expect, onTestFinished, test } from 'vitest';
import { KEEPALIVE_MS, MAX_AGE_MS } from '../../../shared/http/held-requests.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { localService, send, startTestServer } from '../testing/test-server.ts';

const HOLD = '/v1/agent/service/hold/web';

async function start(ids: readonly string[], maxConnectionsPerClient = 0) {
  const server = await startTestServer({ maxConnectionsPerClient });
  onTestFinished(() => server.server.close());
  for (const ID of ids) server.agent.serviceTable.set(ID, localService(ID));
  return server;
}

test('a held request gets keepalives and its end causes a recheck', async () => {
  const { agent, env, url } = await start(['web'], 2);
  const reader = (await fetch(url + HOLD)).body?.getReader();
  await reader?.read();
  env.clock.advance(KEEPALIVE_MS);
  expect(new TextDecoder().decode((await reader?.read())?.value)).toBe(': alive\n\n');
  expect(agent.journal).toEqual(['recheck web opened']);
  await reader?.cancel();
  await eventually(() => agent.journal.length === 2);
  expect(agent.journal[1]).toBe('recheck web closed');
});

test('an old request ends without a recheck', async () => {
  const server = await start(['web'], 2);
  const held = await fetch(server.url + HOLD);
  server.env.clock.advance(MAX_AGE_MS);
  await held.text();
  await send(server, 'GET', '/v1/agent/service/web');
  expect(server.agent.journal).toEqual(['recheck web opened']);
});

test('a stopping agent ends held requests without a recheck', async () => {
  const { agent, server, url } = await start(['web']);
  const held = await fetch(url + HOLD);
  const closed = server.close();
  await held.text();
  await eventually(() => agent.journal.length === 1);
  await closed;
  expect(agent.journal).toEqual(['recheck web opened']);
});

test("held requests do not use up an address's connections, and have the same limit", async () => {
  const server = await start(['web'], 2);
  const held = [await fetch(server.url + HOLD), await fetch(server.url + HOLD)];
  expect((await send(server, 'GET', '/v1/agent/service/web')).status).toBe(200);
  expect((await send(server, 'GET', HOLD)).status).toBe(429);
  for (const { body } of held) await body?.cancel();
});

describe('services stay readable', () => {
  test.each(['hold', 'hold/', 'hold/web', 'hold/db', 'recheck', 'recheck/web'])(
    'with the ID %s',
    async (ID) => {
      const { text } = await send(await start(['web', ID]), 'GET', `/v1/agent/service/${ID}`);
      expect(JSON.parse(text)).toMatchObject({ ID });
    },
  );

  test.each(['hold/db', 'hold%2Fweb'])('and %s is unknown', async (path) => {
    expect((await send(await start(['web']), 'GET', `/v1/agent/service/${path}`)).status).toBe(404);
  });
});
