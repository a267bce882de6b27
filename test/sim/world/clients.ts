/** Simulated clients, which send one request at a time and record the results. */

import { headerOf } from '../../../gateway/http/message.ts';
import { type Random, sleep } from '../../../shared/env.ts';
import type { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import type { KvInput, KvOperation, KvOutput } from '../../checkers/kv-model.ts';
import { CLIENT_TOKEN } from './agents.ts';
import { type Denials, type Evidence, isDenial } from './denials.ts';
import { type Access, type HttpRequestText, type HttpResponseText, NotSent } from './gateways.ts';

/** The client's request timeout. */
const TIMEOUT_MS = 12_000;

export type RequestOutcome =
  | { readonly kind: 'answer'; readonly answer: HttpResponseText }
  /** The request was not sent. */
  | { readonly kind: 'not-sent' }
  /** The outcome is unknown. */
  | { readonly kind: 'unknown' };

export interface Recorder {
  readonly clock: SimulatedClock;
  readonly trace: (line: string) => void;
  readonly denials: Denials;
  /** Descriptions of the key operations and reads that had no result. */
  readonly failures: string[];
  record(operation: KvOperation): void;
  /** Whether clients should stop sending requests. */
  isOver(): boolean;
}

/** Sends a request with the clients' token and a timeout, and records a claim that it was not applied. */
export async function sendRequest(
  { clock, denials }: Recorder,
  access: Access,
  { evidence, ...request }: HttpRequestText & { readonly evidence?: Evidence | undefined },
  timeoutMs = TIMEOUT_MS,
): Promise<RequestOutcome> {
  const headers = ['X-Consul-Token', CLIENT_TOKEN, ...(request.headers ?? [])];
  const outcome = access.call({ ...request, headers }).then(
    (answer) => {
      if (evidence !== undefined && isDenial(answer))
        denials.denied(evidence, `${request.method} ${request.target} got "${answer.text}"`);
      return { kind: 'answer', answer } as const;
    },
    (error: unknown) => ({ kind: error instanceof NotSent ? 'not-sent' : 'unknown' }) as const,
  );
  const timedOut = sleep(clock, timeoutMs).then(() => ({ kind: 'unknown' }) as const);
  return Promise.race([outcome, timedOut]);
}

export interface KvClientOptions {
  readonly number: number;
  readonly access: Access;
  readonly random: Random;
  readonly recorder: Recorder;
  readonly operations: number;
  /** The mean time between a response and the next request. */
  readonly thinkMs: number;
  /** Picks from a small set of keys, to cause contention. The set rotates over time. */
  readonly keyAt: (nowMs: number, random: Random) => string;
}

/** Reads and writes keys until its operations are used up. */
export async function runKvClient(options: KvClientOptions): Promise<void> {
  const { number, random, recorder, keyAt } = options;
  const indexes = new Map<string, number>();
  for (let i = 0; i < options.operations && !recorder.isOver(); i++) {
    await sleep(recorder.clock, options.thinkMs * 2 * random.next());
    const key = keyAt(recorder.clock.monotonicMs(), random);
    const input = chooseInput(random, `<${number}.${i}>`, indexes.get(key));
    const output = await operate(options, key, input);
    if (output?.kind === 'value') indexes.set(key, output.modifyIndex);
    if (output === undefined) recorder.failures.push(`client ${number}: ${input.kind} ${key} has no result`);
  }
}

function chooseInput(random: Random, value: string, index: number | undefined): KvInput {
  const choice = random.next();
  if (choice < 0.45) return { kind: 'get' };
  if (choice < 0.75) return { kind: 'put', value };
  if (choice < 0.92) return { kind: 'cas', value, index: index ?? 0 };
  if (choice < 0.96) return { kind: 'delete' };
  return { kind: 'delete-cas', index: index ?? 1 };
}

export interface OperateOptions {
  readonly number: number;
  readonly access: Access;
  readonly random: Random;
  readonly recorder: Recorder;
}

/**
 * Runs and records one operation.
 *
 * @returns undefined if it failed or its outcome is unknown
 */
export async function operate(
  options: OperateOptions,
  key: string,
  input: KvInput,
): Promise<KvOutput | undefined> {
  const { access, number, random, recorder } = options;
  const { clock } = recorder;
  const start = clock.monotonicMs();
  // A deletion has no value to identify it by. Only the linearizability check can refute its denial.
  const evidence = input.value === undefined ? undefined : { type: 'kv', text: input.value };
  const outcome = await sendRequest(recorder, access, { ...requestFor(key, input, random), evidence });
  const output = outputOf(input, outcome);
  recorder.trace(
    `client ${number} ${input.kind} ${key} ${input.value ?? ''}${input.index === undefined ? '' : ` at ${input.index}`}` +
      ` via ${access.name} since ${start.toFixed(1)}: ${describe(outcome)}`,
  );
  if (output === 'nothing-done') return undefined;
  // A failed read does not constrain the history.
  if (output === undefined && input.kind === 'get') return undefined;
  const end = output === undefined ? Number.POSITIVE_INFINITY : clock.monotonicMs();
  recorder.record({
    client: number,
    key,
    input,
    output,
    start: inMicroseconds(start),
    end: inMicroseconds(end),
  });
  return output;
}

/** Whole microseconds, which read better than the clock's fractions. */
export function inMicroseconds(ms: number): number {
  return Math.round(ms * 1000);
}

function requestFor(key: string, input: KvInput, random: Random): HttpRequestText {
  const path = `/v1/kv/${key}`;
  switch (input.kind) {
    case 'get':
      return { method: 'GET', target: random.next() < 0.3 ? `${path}?consistent` : path };
    case 'put':
      return { method: 'PUT', target: path, body: input.value };
    case 'cas':
      return { method: 'PUT', target: `${path}?cas=${input.index}`, body: input.value };
    case 'acquire':
    case 'release':
      return { method: 'PUT', target: `${path}?${input.kind}=${input.session}`, body: input.value };
    case 'delete':
      return { method: 'DELETE', target: path };
    case 'delete-cas':
      return { method: 'DELETE', target: `${path}?cas=${input.index}` };
  }
}

function outputOf(input: KvInput, outcome: RequestOutcome): KvOutput | 'nothing-done' | undefined {
  if (outcome.kind !== 'answer') return outcome.kind === 'unknown' ? undefined : 'nothing-done';
  const { status, text, headers } = outcome.answer;
  if (input.kind === 'get') {
    if (status === 404) {
      // A 404 without an index did not come from the KV store.
      return headerOf(headers, 'x-consul-index') === undefined
        ? undefined
        : { kind: 'value', value: null, modifyIndex: 0 };
    }
    return status === 200 ? entryOf(text) : undefined;
  }
  if (status === 200) return { kind: 'done', applied: text === 'true' };
  return isDenial(outcome.answer) ? 'nothing-done' : undefined;
}

export function entryOf(text: string): (KvOutput & { kind: 'value' }) | undefined {
  const entry = entriesOf(text)[0];
  if (entry === undefined) return undefined;
  const value = Buffer.from(entry.Value ?? '', 'base64').toString('utf8');
  const session = entry.Session === undefined ? {} : { session: entry.Session };
  return { kind: 'value', value, modifyIndex: entry.ModifyIndex, ...session };
}

export interface ListedEntry {
  readonly Key: string;
  readonly Value: string | null;
  readonly ModifyIndex: number;
  readonly Session?: string;
}

export function entriesOf(text: string): readonly ListedEntry[] {
  return JSON.parse(text) as ListedEntry[];
}

export function describe(outcome: RequestOutcome): string {
  if (outcome.kind !== 'answer') return outcome.kind === 'unknown' ? 'no answer' : 'not sent';
  const { status, text } = outcome.answer;
  return `${status} ${text.slice(0, 160)}`;
}
