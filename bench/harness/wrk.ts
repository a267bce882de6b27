/** Timed HTTP load from wrk, which leaves more of a shared machine to the servers than `http-load.ts` does. */

import { execFile } from 'node:child_process';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { LoadResult } from './http-load.ts';

export interface WrkLoad {
  readonly url: URL;
  readonly connections: number;
  readonly seconds: number;
  /** Complete requests without NUL bytes, which are sent in random order. */
  readonly requests: readonly Buffer[];
  /** Replaces the last 16 bytes of each request with a new number, because a server may skip an unchanged value. */
  readonly hasNewValues?: boolean;
}

const SCRIPT = `
local requests, serial = {}, nil
function init(args)
  for bytes in io.open(args[1], "rb"):read("*a"):gmatch("%Z+") do requests[#requests + 1] = bytes end
  math.randomseed(os.time())
  serial = tonumber(args[2])
end
function request()
  local bytes = requests[math.random(#requests)]
  if not serial then return bytes end
  serial = serial + 1
  return bytes:sub(1, -17) .. string.format("%016.0f", serial)
end
function done(summary, latency)
  local e = summary.errors
  print("result", e.connect + e.read + e.write + e.status + e.timeout, summary.requests, summary.duration,
    latency:percentile(50), latency:percentile(99))
end`;

/** @throws Error if wrk is missing, a connection fails, or a response has an error status */
export async function runWrk(load: WrkLoad): Promise<LoadResult> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'proconsul-bench-wrk-'));
  const [script, file] = [join(folder.path, 'load.lua'), join(folder.path, 'requests')];
  writeFileSync(script, SCRIPT);
  writeFileSync(file, load.requests.map((bytes) => bytes.toString('latin1')).join('\0'), 'latin1');
  const flags = ['-t1', `-c${load.connections}`, `-d${load.seconds}s`, '--timeout=10s', '-s', script];
  const serial = load.hasNewValues ? [String(Date.now() * 1000)] : [];
  const { stdout } = await promisify(execFile)('wrk', [...flags, load.url.href, '--', file, ...serial]);
  const figures = /^result\t(.*)$/m.exec(stdout)?.[1]?.split('\t').map(Number) ?? [];
  const [failures, requests = 0, durationUs = 0, p50Us = 0, p99Us = 0] = figures;
  if (failures !== 0 || requests === 0) throw new Error(`requests to ${load.url.host} failed:\n${stdout}`);
  return {
    requests,
    perSecond: (requests / durationUs) * 1e6,
    p50: p50Us / 1000,
    p99: p99Us / 1000,
  };
}
