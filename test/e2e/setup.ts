/** Runs before each e2e file and secures its cluster, unless the file is listed here. */

import { basename } from 'node:path';
import { expect } from 'vitest';
import { useSecuredCluster } from './security.ts';

const CONFIGURE_SECURITY_THEMSELVES = [
  'connection-storm',
  'consul-files',
  'fuzz',
  'gateway-acl',
  'init',
  'many-streams',
  'openapi',
  'overload',
  'request-memory',
  'several-processes',
  'upload-floods',
  'tls',
  'unescaped-urls',
  'without-token',
];
const NEED_AN_OPEN_CLUSTER = [
  'consul-peer', // The Consul peer runs without TLS or ACLs.
  'quick-start', // Runs the README's commands.
  'gateway-redis', // With ACLs, a gateway cannot validate a new token during an outage.
  'hostile-gateway', // Writes raw requests without a token.
  'kv-walkthrough', // Runs a guide's commands.
  'secret-tokens', // Its made-up token must reach the caches.
  'service-manager', // Queries an agent before it has a leader.
];

const name = basename(expect.getState().testPath ?? '', '.test.ts');
if (![...CONFIGURE_SECURITY_THEMSELVES, ...NEED_AN_OPEN_CLUSTER].includes(name)) useSecuredCluster();
