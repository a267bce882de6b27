/**
 * The gateway's contract holds in front of Consul.
 *
 * @module-tag default-tier
 */

import { beforeAll, describe } from 'vitest';
import { contractTests, ORIGIN, type Registry } from '../../gateway/contract.ts';
import { FOUR_PROCESSES, installPackage, RUNTIMES, STANDALONE, WORKER } from '../../gateway-runtimes.ts';
import { consul, credentialsOf, startConsulCluster } from './installation.ts';

const mounted = RUNTIMES.filter(({ name }) => name === 'Node, mounted');

describe.runIf(consul !== undefined)('in front of Consul', () => {
  let registry: Registry;

  beforeAll(async () => {
    const http_config = { response_headers: { 'Access-Control-Allow-Origin': ORIGIN } };
    // Each watched topic takes a connection.
    const limits = { http_max_conns_per_client: 2100 };
    const cluster = await startConsulCluster({ servers: 1, settings: { http_config, limits } });
    await cluster.firstGateway.crash();
    installPackage(cluster.folder);
    registry = {
      agent: await cluster.leader(),
      datacenter: 'dc1',
      token: cluster.token,
      project: cluster.folder,
      nodes: cluster.gatewayNodes.join(','),
      settings: {
        ...credentialsOf(cluster),
        GATEWAY_POLL_INTERVAL: '200ms',
        GATEWAY_MAX_BLOCKING_QUERIES: '2000',
      },
    };
  });

  describe.each([STANDALONE, ...mounted, WORKER, FOUR_PROCESSES])('$name', (runtime) => {
    contractTests(runtime, 'consul', () => registry);
  });
});
