/**
 * One process plays 1,000 clients. Beside the container tests, it lacks the CPU time to send their heartbeats.
 *
 * @module-tag faults
 * @module-tag nightly
 */

import { expect, test } from 'vitest';
import { runIsolated } from './isolated-scenario.ts';

test('nginx and HAProxy with their default limits keep 1,000 registered clients healthy', async ({
  signal,
}) => {
  expect(await runIsolated('proxies', signal)).toBe('passed\n');
});
