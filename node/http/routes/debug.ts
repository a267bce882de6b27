/** `/debug/pprof/*`: V8 diagnostics in place of Go's profiles. Requires `enable_debug` or ACLs. */

import { once } from 'node:events';
import type { Session } from 'node:inspector/promises';
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';
import { sleep } from '../../../shared/env.ts';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { DEBUG_OPERATIONS } from '../../../shared/model/api/operator-operations.ts';
import { jsonReply, type Reply, textReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { aclDisabled } from './acl-parts.ts';
import { forAll } from './parts.ts';

const DEFAULT_PROFILE_SECONDS = 30;
const MAX_PROFILE_SECONDS = 300;
const MAX_TRACE_EVENTS = 200_000;

/** Profiles by last path segment, in V8's formats instead of Go's. */
const PROFILES: Readonly<Record<string, (request: HttpRequest) => Reply | Promise<Reply>>> = {
  cmdline: () => textReply(200, process.argv.join('\0')),
  heap: (request) =>
    jsonReply({ Heap: getHeapStatistics(), Spaces: getHeapSpaceStatistics() }, request.isPretty),
  goroutine: (request) => jsonReply(countByName(process.getActiveResourcesInfo()), request.isPretty),
  profile: (request) => recorded(request, cpuProfile),
  trace: (request) => recorded(request, trace),
};

export const debugHandlers = forAll(DEBUG_OPERATIONS, (request) => {
  const { acl, enableDebug } = request.context.config;
  // With ACLs enabled, `operator:read` suffices and `enable_debug` is not required.
  if (!enableDebug && !acl.enabled) return aclDisabled();
  const name = request.path.slice('/debug/pprof/'.length);
  if (name === '') return textReply(200, `/debug/pprof/\n\n${Object.keys(PROFILES).join('\n')}\n`);
  const profile = Object.hasOwn(PROFILES, name) ? PROFILES[name] : undefined;
  return profile === undefined ? textReply(404, 'Unknown profile\n') : profile(request);
});

const running = new Set<Recording>();

type Recording = (session: Session, waitForDuration: () => Promise<void>) => Promise<unknown>;

/** Records for `?seconds`. Only one recording of each kind runs at a time. */
async function recorded(request: HttpRequest, record: Recording): Promise<Reply> {
  const given = request.query.text('seconds');
  const seconds = given === '' ? DEFAULT_PROFILE_SECONDS : Number(given);
  if (!(seconds > 0 && seconds <= MAX_PROFILE_SECONDS))
    throw badRequest(`seconds must be above 0 and at most ${MAX_PROFILE_SECONDS}`);
  if (running.has(record))
    throw new ConsulError('conflict', 500, 'Could not enable CPU profiling: cpu profiling already in use');
  running.add(record);
  const session = new (process.getBuiltinModule('node:inspector/promises').Session)();
  try {
    session.connect();
    const waitForDuration = () =>
      sleep(request.context.dependencies.env.clock, seconds * 1000, request.waitSignal());
    return jsonReply(await record(session, waitForDuration), false);
  } finally {
    session.disconnect();
    running.delete(record);
  }
}

/** Records in the `.cpuprofile` format. */
async function cpuProfile(session: Session, waitForDuration: () => Promise<void>): Promise<unknown> {
  await session.post('Profiler.enable');
  await session.post('Profiler.start');
  await waitForDuration();
  return (await session.post('Profiler.stop')).profile;
}

/** Records garbage collection and thread pool events in the chrome://tracing format. */
async function trace(session: Session, waitForDuration: () => Promise<void>): Promise<unknown> {
  const traceEvents: object[] = [];
  session.on('NodeTracing.dataCollected', ({ params }) => {
    if (traceEvents.length < MAX_TRACE_EVENTS) traceEvents.push(...params.value);
  });
  const complete = once(session, 'NodeTracing.tracingComplete');
  const includedCategories = ['v8', 'node.fs', 'node.threadpoolwork'];
  await session.post('NodeTracing.start', { traceConfig: { includedCategories } });
  try {
    await waitForDuration();
  } finally {
    await session.post('NodeTracing.stop');
  }
  await complete;
  return { traceEvents };
}

function countByName(names: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const name of names) counts[name] = (counts[name] ?? 0) + 1;
  return counts;
}
