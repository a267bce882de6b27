/** The operations that only a gateway serves. */

import { get, PLAIN_TEXT, post } from '../../shared/model/api/operation.ts';
import { anything, listOf, mapOf, struct, text } from '../../shared/model/schema.ts';

const DNS_MESSAGE = { bytes: 'application/dns-message' };
const SCOPE = ['dc', 'datacenter', 'partition', 'imported-peer', 'sameness-group'] as const;
const TARGETS = listOf(struct('', { targets: listOf(text()), labels: mapOf(text()) }));

export const GATEWAY_OPERATIONS = {
  gatewayHealth: get('/health', 'no-store', 'Liveness probe of the gateway.', PLAIN_TEXT),
  gatewayReady: get(
    '/ready',
    'no-store',
    'Readiness probe: a leader is known and the gateway is not draining.',
    PLAIN_TEXT,
    [],
    {
      otherwise: { 503: 'No leader is known, or the gateway is draining.' },
    },
  ),
  gatewayMetrics: get('/metrics', 'no-store', 'Gateway metrics in the Prometheus text format.', PLAIN_TEXT),
  dnsQueryGet: get('/dns-query', 'no-store', 'DNS over HTTPS (RFC 8484).', DNS_MESSAGE, ['dns']),
  dnsQueryPost: post('/dns-query', 'read-only', 'DNS over HTTPS (RFC 8484).', DNS_MESSAGE, [], {
    body: DNS_MESSAGE,
  }),
  watch: get(
    '/v1/watch',
    'no-store',
    'Changes as server-sent events: `snapshot`, `put`, `delete`, `refused`.',
    { bytes: 'text/event-stream' },
    [
      'watch-service',
      'watch-health',
      'watch-kv',
      'watch-services',
      'passing',
      'tag',
      'node-meta',
      'filter',
      ...SCOPE,
      'stale',
      'watch-index',
    ],
    { otherwise: { 503: 'The watch capacity is exhausted.' }, isEndless: true },
  ),
  prometheusTargets: get(
    '/v1/prometheus/sd',
    'storable',
    'Targets for `http_sd_configs`.',
    TARGETS,
    ['sd-service', 'sd-port', 'meta-labels', 'passing', 'tag', 'node-meta', 'filter', ...SCOPE],
    { otherwise: { 403: 'The result is empty, the request has no token, and no node is visible.' } },
  ),
  prometheusHealth: get(
    '/v1/prometheus/health',
    'storable',
    'The health of services and nodes in the Prometheus text format.',
    PLAIN_TEXT,
    ['sd-service', 'passing', 'tag', 'node-meta', 'filter', ...SCOPE, 'health-meta', 'health-summary'],
  ),
  dnsResolve: get('/resolve', 'no-store', 'DNS over HTTPS in JSON.', mapOf(anything()), ['name', 'type']),
};
