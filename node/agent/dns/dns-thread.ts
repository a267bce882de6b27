/** A worker that serves DNS over UDP and calls the main thread only on a cache miss. */

import { parentPort, workerData } from 'node:worker_threads';
import type { DnsResolver } from '../../../shared/dns/resolver.ts';
import { realEnv, repeat } from '../../../shared/env.ts';
import { createLogger, isAtLeast } from '../../../shared/log.ts';
import { catchMaybe } from '../../../shared/maybe-promise.ts';
import { DEFAULT_DNS_SERVER_LIMITS } from '../../../shared/node/dns/dns-server.ts';
import { listenUdp } from '../../../shared/node/dns/udp-listener.ts';
import { CacheValidityView } from '../../rpc/standing.ts';
import { createAgentResolver } from './agent-resolver.ts';
import { KeptReads } from './kept-reads.ts';
import type { DnsTask, Failure, Found, FromDns, ToDns, TooLong } from './messages.ts';

const TELL_MS = 1000;
/** Limit on pending log records. Above it the worker blocks, as the main thread would on its output. */
const MOST_UNWRITTEN = 1024;

const { clock } = realEnv;
const task = workerData as DnsTask;
let { logLevel } = task;

function tell(message: FromDns): void {
  parentPort?.postMessage(message);
}

const written = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
let logged = 0;
const log = createLogger(
  'dns',
  [
    {
      wants: (level) => logLevel !== undefined && isAtLeast(level, logLevel),
      write(record) {
        tell({ kind: 'log', record, written });
        logged++;
        const seen = Atomics.load(written, 0);
        if (logged - seen > MOST_UNWRITTEN) Atomics.wait(written, 0, seen, TELL_MS);
      },
    },
  ],
  clock.nowMs,
);

type Asking = Extract<FromDns, { kind: 'question' | 'message' }>;

/** Limit on concurrent requests to the main thread, which handles worker messages ahead of its other work. */
const MOST_ASKED = 32;
let underWay = 0;
const unasked: Asking[] = [];

function ask(asking: Asking): void {
  if (underWay === MOST_ASKED) unasked.push(asking);
  else {
    underWay++;
    tell(asking);
  }
}

function askNext(): void {
  underWay--;
  const next = unasked.shift();
  if (next !== undefined) ask(next);
}

const waiting = new Map<number, (found: Found | Failure | TooLong) => void>();
const passedOn = new Map<number, (reply: Uint8Array | undefined) => void>();
let asked = 0;
const backend = new KeptReads(
  new CacheValidityView(task.standing),
  clock,
  (question, version) =>
    new Promise((resolve) => {
      waiting.set(++asked, resolve);
      ask({ kind: 'question', id: asked, question, version });
    }),
);

let counted = { domain: [] as number[], ptr: [] as number[], stale: 0 };
const resolver = createAgentResolver(task.config, {
  backend,
  token: () => '',
  env: realEnv,
  log,
  times: {
    domain: { add: (ms) => counted.domain.push(ms) },
    ptr: { add: (ms) => counted.ptr.push(ms) },
  },
  staleQueries: { add: () => counted.stale++ },
});

const answer: DnsResolver['answer'] = (message, transport, address, port) =>
  catchMaybe(
    () => resolver.answer(message, transport, address, port),
    () =>
      new Promise((resolve) => {
        passedOn.set(++asked, resolve);
        ask({ kind: 'message', id: asked, message, address, port });
      }),
  );

async function run(): Promise<void> {
  const listeners = await Promise.all(
    task.addresses.map(({ address, port }) =>
      listenUdp(address, port, { answer }, DEFAULT_DNS_SERVER_LIMITS, log, true),
    ),
  );
  const tellCounted = () => {
    if (counted.domain.length + counted.ptr.length > 0) tell({ kind: 'answered', ...counted });
    counted = { domain: [], ptr: [], stale: 0 };
  };
  repeat(clock, TELL_MS, tellCounted);
  parentPort?.on('message', (message: ToDns) => {
    switch (message.kind) {
      case 'answer':
        waiting.get(message.id)?.(message.found);
        waiting.delete(message.id);
        askNext();
        break;
      case 'reply':
        passedOn.get(message.id)?.(message.message);
        passedOn.delete(message.id);
        askNext();
        break;
      case 'config':
        resolver.reconfigure(message.config);
        break;
      case 'log-level':
        ({ logLevel } = message);
        break;
      default:
        tellCounted();
        void Promise.all(listeners.map((listener) => listener.close())).then(() => tell({ kind: 'closed' }));
    }
  });
  tell({ kind: 'listening' });
}

// A rejection terminates the worker, which the main thread detects.
void run();
