/** The gateway's `/openapi.json`: the agents' operations plus its built-in endpoints. */

import { renderJson } from '../../shared/json.ts';
import { openApiDocument } from '../../shared/model/api/openapi.ts';
import { get, PLAIN_TEXT, post } from '../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { anything, listOf, mapOf, struct, text } from '../../shared/model/schema.ts';

const DNS_MESSAGE = { bytes: 'application/dns-message' };
const TARGETS = listOf(struct('', { targets: listOf(text()), labels: mapOf(text()) }));

export const GATEWAY_OPERATIONS = {
  gatewayHealth: get('/health', 'Liveness probe of the gateway.', PLAIN_TEXT),
  gatewayReady: get(
    '/ready',
    'Readiness probe: a leader is known and the gateway is not draining.',
    PLAIN_TEXT,
    [],
    {
      otherwise: { 503: 'No leader is known, or the gateway is draining.' },
    },
  ),
  gatewayMetrics: get('/metrics', 'Gateway metrics in the Prometheus text format.', PLAIN_TEXT),
  dnsQueryGet: get('/dns-query', 'DNS over HTTPS (RFC 8484).', DNS_MESSAGE, ['dns']),
  dnsQueryPost: post('/dns-query', 'DNS over HTTPS (RFC 8484).', DNS_MESSAGE, [], { body: DNS_MESSAGE }),
  watch: get(
    '/v1/watch',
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
      'dc',
      'stale',
      'watch-index',
    ],
    { otherwise: { 503: 'The watch capacity is exhausted.' } },
  ),
  prometheusTargets: get('/v1/prometheus/sd', 'Targets for `http_sd_configs`.', TARGETS, [
    'sd-service',
    'passing',
    'tag',
    'node-meta',
    'filter',
    'dc',
  ]),
  dnsResolve: get('/resolve', 'DNS over HTTPS in JSON.', mapOf(anything()), ['name', 'type']),
};

let rendered: string | undefined;

/** Renders the document on first use. */
export function openApiText(): string {
  rendered ??= renderJson(openApiDocument({ ...OPERATIONS, ...GATEWAY_OPERATIONS }), false);
  return rendered;
}
