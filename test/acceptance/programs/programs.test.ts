/**
 * Runs the configurations in docs/guides/integrations.md with the real programs, which `.ci/run` installs.
 *
 * @module-tag starts-first
 */

import { expect, test } from 'vitest';
import { runIsolated } from './isolated-scenario.ts';

test.for([
  ['balancers', 'keep all 50 instances across a leader kill: HAProxy, nginx, and HAProxy behind dnsmasq'],
  ['gateway-balancers', "pass HAProxy's default probe and nginx's non-ASCII queries, on Node.js and workerd"],
  ['systemd-resolved', 'forwards the zone to a gateway, and resolves other names as before'],
  ['consul-template', 'renders 50 instances and a key across a leader kill'],
  ['patroni', 'keeps its primary across a leader kill and fails over to its replica'],
  [
    'spring',
    'registers, discovers and reloads its configuration across a leader kill, crashes are detected, and consumers are named',
  ],
  [
    'instance-ids',
    'stay apart when Spring, the npm client, a script and our client reuse them on several hosts',
  ],
  ['vault', 'keeps its data across a leader kill and fails over to its standby'],
  ['opentofu', 'locks and stores a 2 MB state through the gateway'],
  ['traefik', 'honours maintenance mode and reaches a Connect-native service across a root rotation'],
  ['nomad', 'registers a service and reads a key with workload identities'],
  ['kubernetes', 'service accounts log in until they are deleted'],
  ['kubernetes-sync', 'mirrors two clusters across restarts, outages and expired watches'],
])('%s %s', async ([name], { signal }) => {
  expect(await runIsolated(name, signal)).toBe('passed\n');
});
