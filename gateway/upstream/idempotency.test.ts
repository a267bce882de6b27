/** Idempotency keys against a scripted pool: the request IDs sent and the responses returned. */

import { beforeEach, describe, expect, test } from 'vitest';
import { ConsulError } from '../../shared/errors.ts';
import {
  EXPIRED_REQUEST_ID,
  REQUEST_ID_MISMATCH,
  RESULT_NOT_STORED,
  UNKNOWN_WRITE_SESSION,
  WRITE_SESSION_PATH,
} from '../../shared/http/request-id.ts';
import { createLogger } from '../../shared/log.ts';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { isBuffered, type UpstreamResponse } from '../http/message.ts';
import { kindOf } from '../http/request-kind.ts';
import { outcomeOf, truthfully, withEffects } from '../routes/virtual-agent/outcome.ts';
import { idempotencyKeys } from './idempotency.ts';
import { type Dispatch, internalRead, type PoolRequest } from './request.ts';

const FIRST = 'aaaaaaaaaaaaaaaa';
const SECOND = 'bbbbbbbbbbbbbbbb';
const WRITE: PoolRequest = {
  ...internalRead('/v1/kv/a', ['X-Consul-Token', 't']),
  method: 'PUT',
  kind: kindOf('PUT', '/v1/kv/a'),
};

const writeTo = (target: string, method = 'PUT') => ({
  ...WRITE,
  method,
  target,
  kind: kindOf(method, target),
});

const reply = (status: number, text: string): UpstreamResponse => ({
  status,
  headers: [],
  body: new TextEncoder().encode(text),
});
const textOf = (response: UpstreamResponse) =>
  isBuffered(response) ? new TextDecoder().decode(response.body) : 'stream';
const opening = (id: string) => reply(200, `{"ID":"${id}"}`);
const NO_ROUTE = reply(404, '');

let env: SimulatedEnv;
/** Scripted responses to session creation. */
let sessions: (UpstreamResponse | ConsulError)[];
let opened: number;
let commitMs: number;
let openQueries: string[];
let sent: string[];
let responses: (UpstreamResponse | Promise<UpstreamResponse>)[];

beforeEach(() => {
  env = simulatedEnv(1);
  sessions = [opening(FIRST), opening(SECOND)];
  opened = 0;
  commitMs = 0;
  openQueries = [];
  sent = [];
  responses = [];
});

function open(isLongRunning = true, resendsIfEvicted = false): Dispatch {
  const dispatch: Dispatch = async ({ method, target, headers, limitMs }) => {
    const [path, query = ''] = target.split('?');
    expect([method, path, headers]).toEqual(['PUT', WRITE_SESSION_PATH, ['X-Consul-Token', 'own']]);
    openQueries.push(query);
    if (limitMs < commitMs) throw new ConsulError('timeout', 504, 'no response');
    opened++;
    const outcome = sessions.shift() ?? new ConsulError('no-servers', 503, 'nobody');
    if (outcome instanceof ConsulError) throw outcome;
    return outcome;
  };
  const send: Dispatch = async ({ kind, requestId }) => {
    sent.push(`${kind.replay} ${requestId ?? 'none'}`);
    return responses.shift() ?? reply(200, 'true');
  };
  return idempotencyKeys(dispatch, {
    isLongRunning,
    resendsIfEvicted,
    clock: env.clock,
    logger: createLogger('', [], () => 0),
    token: 'own',
  })(send);
}

describe('request IDs', () => {
  test('increase and carry the settled watermark', async () => {
    const write = open();
    const finish: (() => void)[] = [];
    for (let i = 0; i < 3; i++)
      responses.push(new Promise((resolve) => finish.push(() => resolve(reply(200, 'true')))));
    const [first, second] = [write(WRITE), write(WRITE), write(WRITE)];
    await env.clock.advanceAsync(0);
    expect(sent).toEqual([`once ${FIRST}.1.1`, `once ${FIRST}.2.1`, `once ${FIRST}.3.1`]);
    expect(opened).toBe(1);
    finish[1]?.();
    await second;
    await write(WRITE);
    expect(sent.at(-1)).toBe(`once ${FIRST}.4.1`);
    finish[0]?.();
    await first;
    await write(WRITE);
    expect(sent.at(-1)).toBe(`once ${FIRST}.5.3`);
  });

  test('are omitted for a minute if sessions are unsupported, and for a second if opening one fails', async () => {
    sessions = [NO_ROUTE, reply(500, 'No cluster leader'), opening(FIRST)];
    const write = open();
    const numberAfter = async (ms: number) => {
      env.clock.advance(ms);
      await write(WRITE);
      return [sent.at(-1), opened];
    };
    expect(await numberAfter(0)).toEqual(['if-not-applied none', 1]);
    expect(await numberAfter(59_000)).toEqual(['if-not-applied none', 1]);
    expect(await numberAfter(1000)).toEqual(['if-not-applied none', 2]);
    expect(await numberAfter(1000)).toEqual([`once ${FIRST}.1.1`, 3]);
  });

  test('are used although a commit takes 4 s', async () => {
    commitMs = 4000;
    const write = open();
    await write(WRITE);
    env.clock.advance(1000);
    await write(WRITE);
    expect(sent).toEqual(['if-not-applied none', `once ${FIRST}.1.1`]);
  });

  test('use no shared pending session request on Workers', async () => {
    const write = open(false);
    await Promise.all([write(WRITE), write(WRITE)]);
    expect(opened).toBe(2);
    expect(sent).toEqual([`once ${FIRST}.1.1`, `once ${FIRST}.2.1`]);
  });

  test('are not added if the client sent one or the request needs none', async () => {
    const write = open();
    await write({ ...WRITE, headers: ['X-Proconsul-Request-Id', `${SECOND}.1.1`] });
    await write(internalRead('/v1/kv/a', []));
    expect([sent, opened]).toEqual([['once none', 'always none'], 0]);
  });
});

describe('a write', () => {
  test('is sent with an ID that its response settles', async () => {
    const write = open();
    expect(textOf(await write(WRITE))).toBe('true');
    await write(WRITE);
    expect(sent).toEqual([`once ${FIRST}.1.1`, `once ${FIRST}.2.2`]);
  });

  test('opens a new session after the old one was evicted', async () => {
    responses = [reply(409, UNKNOWN_WRITE_SESSION)];
    expect((await open()(WRITE)).status).toBe(200);
    expect(sent).toEqual([`once ${FIRST}.1.1`, `once ${SECOND}.1.1`]);
  });

  test('is sent without an ID if new sessions are rejected too, as by another datacenter', async () => {
    responses = [
      reply(409, UNKNOWN_WRITE_SESSION),
      reply(409, `rpc error making call: ${UNKNOWN_WRITE_SESSION}`),
    ];
    expect((await open()(WRITE)).status).toBe(200);
    expect(sent.at(-1)).toBe('if-not-applied none');
  });

  test.each([
    ['not recognized as a retry', REQUEST_ID_MISMATCH],
    ['forgotten', EXPIRED_REQUEST_ID],
    ['applied without a result', RESULT_NOT_STORED],
  ])('reports an unknown outcome: %s', async (_, text) => {
    responses = [reply(409, text)];
    const failure = await open()(WRITE).catch((error: unknown) => error);
    expect(failure).toMatchObject({ status: 502, code: 'outcome-unknown', applied: 'unknown' });
    expect(sent).toHaveLength(1);
  });

  test('that is sent again after an eviction stays in doubt until it succeeds', async () => {
    const send = open(true, true);
    const write = (given) => {
      const request = withEffects(given);
      return truthfully(
        request,
        send(request).then((response) => outcomeOf(request, response)),
      );
    };
    responses = [reply(409, EXPIRED_REQUEST_ID), reply(500, 'No cluster leader')];
    await expect(write(WRITE)).rejects.toMatchObject({ status: 502, applied: 'unknown' });
    responses = [reply(409, EXPIRED_REQUEST_ID)];
    expect((await write(WRITE)).status).toBe(200);
  });

  test('uses a session of the datacenter that it names', async () => {
    const write = open();
    for (const query of ['?dc=a%26b', '', '?dc=c&datacenter=a%26b']) await write(writeTo(`/v1/kv/a${query}`));
    expect(openQueries).toEqual(['dc=a%26b', '']);
    expect(sent).toEqual([`once ${FIRST}.1.1`, `once ${SECOND}.1.1`, `once ${FIRST}.2.2`]);
  });

  test('to unknown datacenters costs no other session', async () => {
    sessions = [opening(FIRST)];
    const write = open();
    for (const name of ['dc1', ...Array(200).keys(), 'dc1']) await write(writeTo(`/v1/kv/a?dc=${name}`));
    expect(sent.at(-1)).toBe(`once ${FIRST}.2.2`);
  });

  test('follows an ACL write to the primary datacenter, and keeps both sessions', async () => {
    const write = open();
    for (let i = 0; i < 2; i++) {
      responses = [reply(409, `${UNKNOWN_WRITE_SESSION}?dc=dc1`)];
      expect((await write(writeTo('/v1/acl/policy'))).status).toBe(200);
    }
    expect(openQueries).toEqual(['', 'dc=dc1']);
    expect(sent).toEqual(
      [`${FIRST}.1.1`, `${SECOND}.1.1`, `${FIRST}.2.2`, `${SECOND}.2.2`].map((id) => `once ${id}`),
    );
  });

  test('that is idempotent is still retried without a session', async () => {
    sessions = [NO_ROUTE];
    await open()(writeTo('/v1/acl/token/x', 'DELETE'));
    expect(sent).toEqual(['always none']);
  });

  test('forwards other conflicts, such as a failed transaction', async () => {
    responses = [reply(409, '{"Results": null}')];
    expect(textOf(await open()(WRITE))).toBe('{"Results": null}');
  });

  test.each<[string, UpstreamResponse | ConsulError, number]>([
    ['no such route', NO_ROUTE, 60_000],
    ['something else', reply(200, '[]'), 60_000],
    ['an ID of another form', reply(200, '{"ID":"x"}'), 60_000],
    ['no leader', reply(500, 'No cluster leader'), 1000],
    ['no reachable agent', new ConsulError('no-servers', 503, 'nobody'), 1000],
  ])('is sent without a session when there is %s', async (_, response, againMs) => {
    sessions = [response, opening(FIRST)];
    const write = open();
    await write(WRITE);
    env.clock.advance(againMs - 1);
    await write(WRITE);
    env.clock.advance(1);
    await write(WRITE);
    expect(sent).toEqual(['if-not-applied none', 'if-not-applied none', `once ${FIRST}.1.1`]);
  });
});
