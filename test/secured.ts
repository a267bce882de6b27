/**
 * Runs a benchmark or chaos run against secured agents: `node test/secured.ts node bench/load.ts`, after a build.
 * Load generators send no token, so these agents, unlike those of the e2e suite, have a default token.
 */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { HTTP_THREADS, securedConfig, TOKENS } from './secured-config.ts';

const [command = '', ...args] = process.argv.slice(2);
const folder = mkdtempSync(join(tmpdir(), 'closed-'));
try {
  const file = join(folder, 'closed.json');
  const config = securedConfig(folder, { default: TOKENS.management, replication: TOKENS.management });
  writeFileSync(file, JSON.stringify({ ...config, ...HTTP_THREADS }));
  const env = { ...process.env, PROCONSUL_AGENT_CONFIG: file };
  process.exitCode = spawnSync(command, args, { env, stdio: 'inherit' }).status ?? 1;
} finally {
  rmSync(folder, { recursive: true, force: true });
}
