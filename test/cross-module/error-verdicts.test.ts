/** The error handling of each caller of the HTTP API. The tables show where their policies differ. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ApiError, explain } from '../../gateway/ui/api.ts';
import { isTemporary } from '../../gateway/ui/live/live.ts';
import { diagnose } from '../../node/cli/commands/doctor/doctor.ts';
import { isClusterFailure } from '../../node/cli/commands/doctor/failed-checks.ts';
import { acquireLock } from '../../node/cli/commands/lock/hold.ts';
import { startFakeAgent } from '../../node/cli/testing/fake-agent.ts';
import { runCli } from '../../node/cli/testing/run-cli.ts';
import { methodsOver, requestError, responseError } from '../../node/cli-runtime/api-client.ts';
import { isPoolRestricted } from '../../node/lib/restricted-pool.ts';
import { Servers } from '../../node/migration/servers.ts';
import { writeAll } from '../../shared/apply/bulk.ts';
import { createCalls } from '../../shared/client/calls.ts';
import { createCongestion } from '../../shared/client/congestion.ts';
import { holdRequest } from '../../shared/client/held-request.ts';
import { createTransport } from '../../shared/client/transport.ts';
import { isRetryable } from '../../shared/client/watch.ts';
import { realEnv } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { CONNECTION_LIMIT_HEADER, TOO_MANY_CONNECTIONS } from '../../shared/http/connection-limit.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';

const STATUSES = [301, 400, 401, 403, 404, 409, 413, 429, 500, 501, 502, 503, 504, 505, 524];
const TEXTS = {
  other: 'invalid filter',
  'no-leader': 'No cluster leader',
  forwarded: 'rpc error making call: No cluster leader',
  'no-servers': 'No known Consul servers',
  unreached: 'rpc error getting client: failed to get conn: dial tcp 192.0.2.1:8300: i/o timeout',
  unmapped: 'Raft leader not found in server lookup mapping',
  lost: 'leadership lost while committing log',
  'not-leader': 'node is not the leader',
  eof: 'rpc error making call: EOF',
  'eof-inside': 'unexpected EOF in the filter',
  stopping: 'agent is shutting down',
  'no-method': "rpc: can't find method Catalog.Example",
  page: '<HTML>Internal Server Error</HTML>',
  'quoting-page': '<html>No cluster leader</html>',
  limit: TOO_MANY_CONNECTIONS,
};
const networkError = (cause) => ({ network: new TypeError('fetch failed', { cause }) });
const OTHERS = {
  refused: networkError({ syscall: 'connect', code: 'ECONNREFUSED' }),
  reset: networkError({ syscall: 'read', code: 'ECONNRESET' }),
  timeout: { network: new DOMException('timed out', 'TimeoutError') },
  'marked-limit': { status: 429, text: TOO_MANY_CONNECTIONS, headers: { [CONNECTION_LIMIT_HEADER]: '1' } },
  // The remaining failures are not the server's.
  bug: { thrown: new RangeError('a bug') },
  deadline: { thrown: new DOMException('timed out', 'TimeoutError') },
};
const LIBRARY_OTHERS = {
  ...OTHERS,
  'hidden-redirect': { status: 0, text: '' },
  'foreign-403': { thrown: Object.assign(new Error('from the token function'), { status: 403 }) },
  'foreign-503': { thrown: Object.assign(new Error('from the token function'), { status: 503 }) },
};

/** Lists the failures by verdict. A bare status stands for all texts that are not listed elsewhere. */
async function tableOf(verdictOf, others = OTHERS) {
  const rows = [];
  for (const status of STATUSES) {
    const verdicts = [];
    for (const [name, text] of Object.entries(TEXTS))
      verdicts.push([await verdictOf({ status, text }), name]);
    const [[usual]] = verdicts;
    rows.push([usual, status]);
    for (const [verdict, group] of Map.groupBy(verdicts, ([verdict]) => verdict))
      if (verdict !== usual) rows.push([verdict, `${status}(${group.map(([, name]) => name).join(' ')})`]);
  }
  for (const [name, failure] of Object.entries(others)) rows.push([await verdictOf(failure), name]);
  return [...Map.groupBy(rows, ([verdict]) => verdict)].map(
    ([verdict, group]) => `${verdict}: ${group.map(([, name]) => name).join(' ')}`,
  );
}

async function respond({ network, status, text, headers }) {
  if (network) throw network;
  return { status, headers: new Headers(headers), arrayBuffer: async () => new TextEncoder().encode(text) };
}

/** @returns the error of a read through the library's transport, and the number of addresses that it tried */
async function libraryRead(failure) {
  let tried = 0;
  const { send } = createTransport({
    addresses: ['http://a', 'http://b'],
    token() {
      if (!failure.thrown) return undefined;
      tried++;
      throw failure.thrown;
    },
    timeoutMs: 1000,
    clock: simulatedEnv(1).clock,
    fetch() {
      tried++;
      return respond(failure);
    },
  });
  return { error: await send({ method: 'GET', path: '/v1/kv/k' }).catch((error) => error), tried };
}

function cliError({ thrown, network, status, text }) {
  return thrown ?? (network ? requestError(0, network.message) : responseError(status, Buffer.from(text)));
}

/** A CLI client whose requests `answer` returns a value for, or throws for. */
function cliClient(answer) {
  const interruption = new AbortController();
  onTestFinished(() => interruption.abort());
  const io = { clock: simulatedEnv(1).clock, interrupted: interruption.signal, out() {}, err() {} };
  const send = async (input) => ({
    status: 200,
    headers: new Headers(),
    bytes: Buffer.from(JSON.stringify(answer(input))),
  });
  return { io, client: { ...methodsOver({ send }, io), origin: 'http://192.0.2.1:8500' } };
}

function raise(error) {
  throw error;
}

/** Skips the pauses after a rate limit. */
const HASTY_CLOCK = {
  ...realEnv.clock,
  setTimer(delayMs, fire) {
    if (delayMs !== 1000) return realEnv.clock.setTimer(delayMs, fire);
    queueMicrotask(fire);
    return { cancel() {} };
  },
};

test("the library's failover", async () => {
  const verdictOf = async (failure) => ((await libraryRead(failure)).tried === 2 ? 'next address' : 'throws');
  expect(await tableOf(verdictOf, LIBRARY_OTHERS)).toMatchInlineSnapshot(`
    [
      "throws: 301 400 401 403 404 409 413 429 500 501 bug deadline hidden-redirect foreign-403 foreign-503",
      "next address: 429(limit) 500(no-leader forwarded no-servers unreached unmapped quoting-page) 502 503 504 505 524 refused reset timeout marked-limit",
    ]
  `);
});

test('watches, locks and registrations of the library', async () => {
  const verdictOf = async (failure) =>
    isRetryable((await libraryRead(failure)).error) ? 'retries' : 'throws';
  expect(await tableOf(verdictOf, LIBRARY_OTHERS)).toMatchInlineSnapshot(`
    [
      "throws: 301 400 401 403 404 409 413 hidden-redirect",
      "retries: 429 500 501 502 503 504 505 524 refused reset timeout marked-limit bug deadline foreign-403 foreign-503",
    ]
  `);
});

test('watches of the CLI', async () => {
  const verdictOf = (failure) => (isRetryable(cliError(failure)) ? 'retries' : 'throws');
  expect(await tableOf(verdictOf)).toMatchInlineSnapshot(`
    [
      "throws: 301 400 401 403 404 409 413",
      "retries: 429 500 501 502 503 504 505 524 refused reset timeout marked-limit bug deadline",
    ]
  `);
});

test('a held request, when another request fails', async () => {
  const verdictOf = async (failure) => {
    const { error } = await libraryRead(failure);
    const env = simulatedEnv(1);
    const congestion = createCongestion(env);
    congestion.holds.add({ patienceMs: 1000, isOpen: true, release() {} });
    const { send } = congestion.observing({ send: () => Promise.reject(error) });
    await expect(send({ method: 'PUT', path: '/' })).rejects.toBe(error);
    await env.clock.advanceAsync(100);
    if (congestion.pauseMs === 0) return 'stays';
    return congestion.pauseMs < 1000 ? 'short pause' : 'long pause';
  };
  expect(await tableOf(verdictOf, LIBRARY_OTHERS)).toMatchInlineSnapshot(`
    [
      "stays: 301 400 401 403 404 409 413 429 500 501 505 524 bug hidden-redirect foreign-403 foreign-503",
      "long pause: 500(page quoting-page) reset marked-limit",
      "short pause: 502 503 504 refused timeout deadline",
    ]
  `);
});

test('a held request that fails', async () => {
  const verdictOf = async (failure) => {
    const { error } = await libraryRead(failure);
    const env = simulatedEnv(1);
    const calls = createCalls({ stream: () => Promise.reject(error) }, env);
    const held = holdRequest(calls, 'web', { congestion: createCongestion(env), lastToken() {} }, 5000);
    await env.clock.advanceAsync(0);
    const delayMs = env.clock.nextDueMs();
    held.close();
    if (delayMs >= 240_000) return 'rests';
    return delayMs >= 12_000 ? 'retries later' : 'retries';
  };
  expect(await tableOf(verdictOf, LIBRARY_OTHERS)).toMatchInlineSnapshot(`
    [
      "rests: 301 400 401 403 404 409 413 429 500(page quoting-page) hidden-redirect",
      "retries: 500 501 502 503 504 505 524 refused timeout bug deadline foreign-403 foreign-503",
      "retries later: reset marked-limit",
    ]
  `);
});

test('the monitor of `lock`', async () => {
  const verdictOf = async (failure) => {
    const { client, io } = cliClient(({ path, options }) => {
      if (options?.consistency === 'consistent') throw cliError(failure);
      return path === '/v1/session/create' ? { ID: 's' } : [];
    });
    const kind = { path: 'k', take: async () => 'taken', release: async () => undefined };
    const lock = await acquireLock(kind, client, { sessionName: '', timeoutMs: 0, monitorRetries: 1 }, io);
    await io.clock.advanceAsync(100);
    const verdict = lock.lost.aborted ? 'loses the lock' : 'retries';
    await lock.release();
    return verdict;
  };
  expect(await tableOf(verdictOf)).toMatchInlineSnapshot(`
    [
      "loses the lock: 301 400 401 403 404 409 413 429 501 502 503 504 505 524 bug deadline",
      "retries: 429(limit) 500 refused reset timeout marked-limit",
    ]
  `);
});

test("the migration's reads", async () => {
  const verdictOf = async (failure) => {
    let tried = 0;
    const { client, io } = cliClient(({ path }) => {
      if (path !== '/failing') return path === '/v1/status/leader' ? '192.0.2.1:8300' : [];
      tried++;
      throw cliError(failure);
    });
    const servers = await Servers.connect(client, 'Consul', io);
    await expect(servers.client.get('/failing')).rejects.toThrow();
    return tried === 2 ? 'checks the servers' : 'throws';
  };
  expect(await tableOf(verdictOf)).toMatchInlineSnapshot(`
    [
      "throws: 301 400 401 403 404 409 413 429 500 501 bug deadline",
      "checks the servers: 429(limit) 500(no-leader forwarded no-servers unreached unmapped lost not-leader eof quoting-page) 502 503 504 505 524 refused reset timeout marked-limit",
    ]
  `);
});

test('the probe for a restricted pool', async () => {
  const verdictOf = (failure) =>
    isPoolRestricted({ send: () => Promise.reject(cliError(failure)) }).then(
      () => 'not a gateway',
      () => 'throws',
    );
  expect(await tableOf(verdictOf)).toMatchInlineSnapshot(`
    [
      "not a gateway: 301 400 401 403 404 409 413 429 500 501 502 503 504 505 524",
      "throws: 429(limit) refused reset timeout marked-limit bug deadline",
    ]
  `);
});

test.each([
  ['the CLI', cliError],
  ['the UI', ({ thrown, status = 0, text = 'failed' }) => thrown ?? new ApiError(status, text)],
])('bulk writes of %s', async (_, errorOf) => {
  const verdictOf = async (failure) => {
    const error = errorOf(failure);
    let tried = 0;
    const write = async () => {
      tried++;
      throw error;
    };
    const options = { concurrency: 1, clock: HASTY_CLOCK, signal: new AbortController().signal };
    const { length } = await writeAll(Array.from({ length: 33 }), write, options);
    return `${tried > length ? 'retries, then ' : ''}${length < 33 ? 'stops' : 'continues'}`;
  };
  // `undo` finds some conflicts itself.
  const conflict = { thrown: new ConsulError('refused', 409, 'It has changed again.') };
  expect(await tableOf(verdictOf, { ...OTHERS, conflict })).toEqual([
    'continues: 301 400 401 403 404 409 413 conflict',
    'retries, then stops: 429 marked-limit',
    'stops: 500 501 502 503 504 505 524 refused reset timeout bug deadline',
  ]);
});

test('the report of `apply`', async () => {
  let failure = {};
  const agent = await startFakeAgent({
    'GET /v1/internal/proconsul/definitions': () => ({ body: '[]' }),
    'GET /v1/agent/definitions': () => ({ body: '{}' }),
    'PUT /v1/agent/service/register': () => ({ status: failure.status, body: failure.text }),
  });
  onTestFinished(() => agent.close());
  const folder = mkdtempSync(join(tmpdir(), 'verdicts-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'hosts.csv'), 'name,address,port\nweb,192.0.2.1,80\n');
  const verdicts = new Map();
  // One run for each status, because a run is slow.
  const verdictOf = async (each) => {
    failure = each;
    if (!verdicts.has(each.status)) {
      const options = { address: agent.address, clock: HASTY_CLOCK };
      const { err } = await runCli(['apply', '-yes', '-owner=test', '-f', folder], options);
      expect(err).toContain('Applied 0 of 1 changes.');
      verdicts.set(each.status, err.includes('may also have taken effect') ? 'in doubt' : 'not applied');
    }
    return verdicts.get(each.status);
  };
  expect(await tableOf(verdictOf, {})).toMatchInlineSnapshot(`
    [
      "not applied: 301 400 401 403 404 409 413 429",
      "in doubt: 500 501 502 503 504 505 524",
    ]
  `);
});

test("`doctor`'s request for the leader", async () => {
  const verdictOf = async (failure) => {
    const error = cliError(failure);
    const absent = cliError({ status: 404, text: '' });
    const { client, io } = cliClient(({ path }) => raise(path === '/v1/status/leader' ? error : absent));
    return diagnose(client, io, 'json', false).then(
      () => 'diagnoses',
      (thrown) => (thrown === error ? 'throws' : raise(thrown)),
    );
  };
  expect(await tableOf(verdictOf)).toMatchInlineSnapshot(`
    [
      "throws: 301 400 401 403 404 409 413 429 refused reset timeout marked-limit bug deadline",
      "diagnoses: 500 501 502 503 504 505 524",
    ]
  `);
});

test("`doctor`'s other requests", async () => {
  const verdictOf = (failure) => (isClusterFailure(cliError(failure)) ? 'a finding' : 'skipped');
  expect(await tableOf(verdictOf)).toMatchInlineSnapshot(`
    [
      "skipped: 301 400 401 403 404 409 413 429(no-method) 500(no-method) 501(no-method) 502(no-method) 503(no-method) 504(no-method) 505(no-method) 524(no-method) bug deadline",
      "a finding: 429 500 501 502 503 504 505 524 refused reset timeout marked-limit",
    ]
  `);
});

test('the UI', async () => {
  const verdictOf = ({ status = 0, text = 'failed' }) => {
    const error = new ApiError(status, text.trim());
    return `${explain(error).title.replace(/ \(\d+\)/, '')}${isTemporary(error) ? ', temporary' : ''}`;
  };
  expect(await tableOf(verdictOf, { refused: OTHERS.refused })).toMatchInlineSnapshot(`
    [
      "The agent returned an error: 301 400 404 409",
      "No cluster leader: 301(no-leader forwarded quoting-page) 400(no-leader forwarded quoting-page) 404(no-leader forwarded quoting-page) 409(no-leader forwarded quoting-page) 413(no-leader forwarded quoting-page)",
      "Permission denied: 401 403",
      "Too large: 413",
      "The agent is busy, temporary: 429 503",
      "No cluster leader, temporary: 429(no-leader forwarded quoting-page) 500(no-leader forwarded quoting-page) 501(no-leader forwarded quoting-page) 502(no-leader forwarded quoting-page) 503(no-leader forwarded quoting-page) 504(no-leader forwarded quoting-page) 505(no-leader forwarded quoting-page) 524(no-leader forwarded quoting-page)",
      "The agent returned an error, temporary: 500 501 502 504 505 524",
      "The cluster cannot be reached, temporary: 500(no-servers) 501(no-servers) 502(no-servers) 503(no-servers) 504(no-servers) 505(no-servers) 524(no-servers)",
      "No response, temporary: refused",
    ]
  `);
});
