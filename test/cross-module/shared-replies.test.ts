/**
 * The memory of a long body that several readers share.
 *
 * @module-tag unit-isolated
 */

import { expect, onTestFinished, test } from 'vitest';
import { gzipBody } from '../../node/http/compression.ts';
import { NO_MEMORY, withinMemory } from '../../node/http/large-replies.ts';
import { chunksOf } from '../../node/rpc/chunked-body.ts';
import { sendReply } from '../../node/rpc/messages.ts';
import { wholeText } from '../../node/rpc/testing/read-body.ts';
import { CachedResult } from '../../node/server/reads/cached-result.ts';
import { TimeSlicer } from '../../node/server/reads/time-slicer.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { limitMemory } from '../../shared/testing/memory.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';

const MIB = 2 ** 20;

/** Each time slice renders one item, so the length is estimated from the first. */
function resultOf(mebibytes, start = []) {
  let nowMs = 0;
  const slices = new TimeSlicer({ monotonicMs: () => (nowMs += 1000) });
  const value = [...start, ...Array(mebibytes * 16).fill('x'.repeat(MIB / 16))];
  return new CachedResult({ value, indexOf: () => 1, topics: [] }, 1, { slices, rendered() {} });
}

/** A request's reply, whose response stays open until the test ends. */
async function replyOf(result, { env = simulatedEnv(1), encoding = '' } = {}) {
  const request = {
    mayWait: true,
    signal: new AbortController().signal,
    context: { dependencies: { env }, waits: {} },
    header: () => encoding,
    onClose: (release) => onTestFinished(release),
  };
  const { body } = await result.leaderJson(false);
  return withinMemory(request, { status: 200, headers: [], body }, () => Promise.resolve('read again'));
}

test.each([
  ['whose short beginning hides its length', 20, ['short'], (body) => body],
  ['that is compressed, and longer than a segment', 40, [], gzipBody],
])('a body %s counts in full while one reader stalls', async (_, mebibytes, start, encode) => {
  const { responseBytes } = limitMemory();
  const result = resultOf(mebibytes, start);
  const [stalled, fast] = await Promise.all([replyOf(result), replyOf(result)]);
  await chunksOf(await encode(stalled.body)).next();
  await wholeText(await encode(fast.body));
  expect(responseBytes() / MIB).toBeCloseTo(mebibytes, 1);
});

test('a body with one reader counts only with its current chunks', async () => {
  const { responseBytes } = limitMemory();
  await wholeText((await replyOf(resultOf(20))).body);
  expect(responseBytes()).toBeLessThan(MIB);
});

test('a second reader waits if sharing the body does not fit, and nothing is counted for it', async () => {
  const { fill, responseBytes } = limitMemory();
  const [result, env] = [resultOf(20), simulatedEnv(1)];
  const first = await replyOf(result);
  const free = fill();
  const second = replyOf(result, { env });
  await new Promise(setImmediate);
  env.clock.advance(301_000);
  expect((await second).status).toBe(NO_MEMORY.status);
  free();
  await wholeText(first.body);
  expect(responseBytes()).toBeLessThan(MIB);
});

test.each(['identity', 'gzip'])('a further reader of a counted body does not wait (%s)', async (encoding) => {
  const { fill } = limitMemory();
  const result = resultOf(20);
  await Promise.all([replyOf(result), replyOf(result)]);
  fill();
  const env = simulatedEnv(1);
  const third = replyOf(result, { env, encoding });
  await new Promise(setImmediate);
  env.clock.advance(301_000);
  expect((await third).status).toBe(200);
});

test('a body counts while it is sent to other agents', async () => {
  const { responseBytes } = limitMemory();
  const [result, ends] = [resultOf(20, ['short']), []];
  const stalled = { send() {}, writeAll: () => new Promise((resolve) => ends.push(resolve)) };
  const fast = { send() {}, writeAll: (chunks) => Array.fromAsync(chunks) };
  const replies = await Promise.all([result.leaderJson(false), result.leaderJson(false)]);
  for (const [at, stream] of [stalled, fast].entries())
    sendReply(stream, { kind: 'json', reply: replies[at] });
  await eventually(() => responseBytes() > 20 * MIB, 'the whole body to count');
  ends[0]();
});
