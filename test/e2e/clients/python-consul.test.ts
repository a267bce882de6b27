/**
 * Runs Debian's unmodified python3-consul against the gateway. The script prints the name of each step that
 * passes.
 */

import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { LocalCluster } from '../../../launch/local-cluster.ts';
import { TOKENS } from '../../secured-config.ts';
import { startSecuredCluster, useSecuredCluster } from '../security.ts';
import { findPythonConsul } from '../tools.ts';

useSecuredCluster();

const SCRIPT = fileURLToPath(new URL('python/consul_steps.py', import.meta.url));
const STEPS = [
  'status and cluster',
  'service with a TTL check',
  'checks',
  'maintenance',
  'blocking query on health',
  'keys and values',
  'blocking query on a key',
  'sessions and locks',
  'catalog by hand',
  'events',
  'prepared queries',
  'refusals',
  'deregister',
];

const python = findPythonConsul();

describe.skipIf(python === undefined)('python3-consul', () => {
  let pool: LocalCluster;
  beforeAll(async () => {
    pool = await startSecuredCluster({ servers: 1, clients: 1 });
  });
  afterAll(() => pool?.stop());

  test('passes every step', async () => {
    const { steps, errors } = await run(python ?? '', [
      SCRIPT,
      '127.0.0.1',
      String(pool.firstGateway.port),
      TOKENS.management,
    ]);
    expect({ steps, errors }).toEqual({ steps: STEPS, errors: '' });
  });
});

function run(program: string, args: string[]): Promise<{ steps: string[]; errors: string }> {
  // These variables would override the client's arguments.
  const inherited = Object.entries(process.env).filter(([name]) => !/^CONSUL_|_proxy$/i.test(name));
  const options = { env: Object.fromEntries(inherited), timeout: 80_000 };
  return new Promise((resolve) => {
    execFile(program, args, options, (error, stdout, stderr) => {
      const errors = error === null ? '' : `${error.message}\n${stderr}`;
      resolve({ steps: stdout.split('\n').filter(Boolean), errors });
    });
  });
}
