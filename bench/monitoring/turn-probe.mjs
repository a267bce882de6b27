/**
 * Preloaded into agents and gateways: prints the CPU time of each long turn of the main thread's event loop, from the first
 * accepted connection. It is JavaScript because loading the TypeScript stripper would add to their memory.
 */

import { subscribe } from 'node:diagnostics_channel';
import { writeSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

const MIN_MS = 10;

let endedMs;

function endTurn() {
  const { system, user } = process.threadCpuUsage();
  const nowMs = (system + user) / 1000;
  if (nowMs - (endedMs ?? nowMs) >= MIN_MS)
    writeSync(2, `event-loop turn: ${Math.round(nowMs - endedMs)} ms\n`);
  endedMs = nowMs;
  // This runs in every turn, but causes none.
  setImmediate(endTurn).unref();
}

if (isMainThread) subscribe('net.server.socket', () => endedMs ?? endTurn());
