/**
 * Clients that contend for locks, each with its own session.
 *
 * A client records holding a lock only for the interval that it can prove: from the acquire response to the
 * start of its last request whose result implies a live session. A session without node checks cannot expire
 * before its TTL, so its holder may also claim one TTL after each renewal.
 */

import { randomInt } from '../../shared/env.ts';
import { pace } from '../timing.ts';
import { kvRequest, parseKv, sendKv, type Workload } from './kv-clients.ts';
import type { ChaosInput } from './run-history.ts';

const LOCKS = 2;
const GENERATION_MS = 30_000;
/** A session with the shorter TTL can expire during a fault, and its client abandons it instead of destroying it. */
const TTL_SECONDS = { short: 2, long: 10 };
const RENEWAL_MS = 700;
const PAUSE_MS = 50;

interface Session {
  readonly id: string;
  /** Only its TTL or an explicit destroy can invalidate the session. */
  readonly endsByTtlOnly: boolean;
  readonly ttlSeconds: number;
  /** The latest time at which the session is known to have been valid. */
  provenAt: number;
  /** The start of its creation or last renewal. Acquiring or releasing a lock does not restart the TTL. */
  renewedAt: number;
}

/** Runs until the workload stops, then ends the session. */
export async function runLockClient(workload: Workload, client: number): Promise<void> {
  const { random, recorder, stop } = workload;
  let session: Session | undefined;
  for (let turn = 0; !stop.aborted; turn++) {
    session ??= await createSession(workload);
    if (session === undefined) await pace(200);
    else {
      const key = `lock/${Math.floor(recorder.now() / GENERATION_MS)}/${randomInt(random, LOCKS)}`;
      const isValid = await tryLock(workload, client, session, key, turn);
      if (!isValid) session = undefined;
    }
    await pace(random.next() * 2 * PAUSE_MS);
  }
  if (session !== undefined) await endSession(workload, session);
}

/** @returns whether the session may be used again */
async function tryLock(
  workload: Workload,
  client: number,
  session: Session,
  key: string,
  turn: number,
): Promise<boolean> {
  const { recorder, target, timeoutMs } = workload;
  const input: ChaosInput = { kind: 'acquire', value: `l${client}-${turn}`, session: session.id };
  const { output, outcome, start } = await recorder.operation(
    { client, key, input },
    () => target.send({ ...kvRequest(key, input), timeoutMs }),
    (status, text) => parseKv(input, status, text),
  );
  const mayHold = outcome.kind === 'unknown' || (output?.kind === 'done' && output.applied);
  // Session invalidation releases the lock at an unobserved time.
  if (mayHold) noteSessionEnd(workload, client, session, key, start);
  if (outcome.kind === 'answered' && output === undefined) return false;
  if (!mayHold) return true;
  if (outcome.kind === 'unknown') {
    await endSession(workload, session);
    return false;
  }
  session.provenAt = start;
  return await hold(workload, client, session, key, turn);
}

/** Holds the lock for a random time and records the provable interval. */
async function hold(
  workload: Workload,
  client: number,
  session: Session,
  key: string,
  turn: number,
): Promise<boolean> {
  const { recorder, random, stop } = workload;
  const from = recorder.now();
  const until = from + random.next() * 3000;
  let isValid = true;
  while (isValid && recorder.now() < until && !stop.aborted) {
    await pace(RENEWAL_MS * random.next());
    if (random.next() < 0.5) isValid = await renew(workload, session);
    else await sendKv(workload, client, key, { kind: 'get', isConsistent: true });
  }
  const releaseStart = recorder.now();
  if (!isValid || random.next() < 0.3) {
    claim(workload, session, key, from, releaseStart);
    await endSession(workload, session);
    return false;
  }
  const input: ChaosInput = { kind: 'release', value: `r${client}-${turn}`, session: session.id };
  const output = await sendKv(workload, client, key, input);
  // A successful release proves that the lock was held throughout.
  if (output?.kind === 'done' && output.applied) session.provenAt = releaseStart;
  claim(workload, session, key, from, releaseStart);
  if (output !== undefined) return true;
  await endSession(workload, session);
  return false;
}

/** Records the time in which the client was entitled to rely on its lock. */
export function claim(
  { recorder }: Workload,
  session: Session,
  key: string,
  from: number,
  releaseStart: number,
): void {
  const byTtl = session.endsByTtlOnly ? session.renewedAt + session.ttlSeconds * 1000 : 0;
  const to = Math.min(releaseStart, Math.max(session.provenAt, byTtl));
  recorder.holds.push({ session: session.id, key, from, to });
}

async function createSession({
  target,
  random,
  timeoutMs,
  recorder,
}: Workload): Promise<Session | undefined> {
  const endsByTtlOnly = random.next() < 0.5;
  const ttlSeconds = random.next() < 0.5 ? TTL_SECONDS.short : TTL_SECONDS.long;
  const definition = {
    Name: 'chaos',
    TTL: `${ttlSeconds}s`,
    LockDelay: random.next() < 0.5 ? '0s' : '1s',
    ...(endsByTtlOnly ? { NodeChecks: [] } : {}),
  };
  const provenAt = recorder.now();
  const outcome = await target.send({
    method: 'PUT',
    path: '/v1/session/create',
    body: JSON.stringify(definition),
    timeoutMs,
  });
  if (outcome.kind === 'answered' && outcome.status === 200) {
    const { ID: id } = JSON.parse(outcome.text) as { ID: string };
    return { id, endsByTtlOnly, ttlSeconds, provenAt, renewedAt: provenAt };
  }
  recorder.note({
    reason: outcome.kind === 'answered' ? `${outcome.status} ${outcome.text}` : outcome.reason,
  });
  return undefined;
}

/** @returns false if the session is known to be invalid */
async function renew({ target, timeoutMs, recorder }: Workload, session: Session): Promise<boolean> {
  const start = recorder.now();
  const path = `/v1/session/renew/${session.id}`;
  const outcome = await target.send({ method: 'PUT', path, timeoutMs });
  if (outcome.kind !== 'answered') {
    recorder.note(outcome);
    return true;
  }
  if (outcome.status !== 200) return false;
  session.provenAt = start;
  session.renewedAt = start;
  return true;
}

async function endSession({ target, timeoutMs, recorder }: Workload, session: Session): Promise<void> {
  if (session.ttlSeconds === TTL_SECONDS.short) return void recorder.abandonedSessions.push(session.id);
  const path = `/v1/session/destroy/${session.id}`;
  const outcome = await target.send({ method: 'PUT', path, timeoutMs });
  if (outcome.kind !== 'answered') recorder.note(outcome);
}

function noteSessionEnd(
  { recorder }: Workload,
  client: number,
  session: Session,
  key: string,
  start: number,
): void {
  const input: ChaosInput = { kind: 'release', session: session.id };
  recorder.operations.push({ client, key, input, output: undefined, start, end: Number.POSITIVE_INFINITY });
}
