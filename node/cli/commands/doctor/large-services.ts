/** Finds the services that have more healthy instances than a default DNS answer holds. */

import { consumersPath } from '../../../../shared/consumers/describe.ts';
import { UNCOUNTED } from '../../../../shared/consumers/header.ts';
import { isHealthy } from '../../../../shared/dns/health.ts';
import { SCRAPE_TAG } from '../../../../shared/instances/prometheus-target.ts';
import type { HealthEntry } from '../../../../shared/model/catalog.ts';
import type { ConsumerList } from '../../../../shared/model/consumers.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { DnsDebugConfig } from './facts.ts';
import type { FindingKind } from './finding.ts';

/** Bounds the report, and the health reads behind it. */
const MAX_SERVICES = 10;

export const LARGE_SERVICES: FindingKind = {
  name: 'dns-answer-size',
  severity: 'warning',
  when: 'A service has more healthy instances than `dns_config.udp_answer_limit` (3), and the queried agent has `enable_truncate` off. Only the ten largest services are checked, and none whose consumers all use HTTP. Instances that are all tagged `metrics` count only with a known DNS client.',
  remedy:
    'This is harmless for clients that need one address. For load balancers that need all, set `dns_config.enable_truncate = true` on agents and in `-dns-config` on gateways, and give HAProxy `accepted_payload_size 8192`. See docs/guides/dns.md.',
  find: ({ largeServices = [] }) => largeServices,
};

/** @returns one message per service, largest first, and whether ACLs hid any service */
export async function readLargeServices(
  client: ApiClient,
  { DNSPort = 0, DNSEnableTruncate = false, DNSUDPAnswerLimit = 3 }: DnsDebugConfig,
): Promise<{ messages: string[]; isFiltered: boolean }> {
  if (DNSPort <= 0 || DNSEnableTruncate) return { messages: [], isFiltered: false };
  const limit = Math.min(DNSUDPAnswerLimit, 8);
  const listing = await client.send({ method: 'GET', path: '/v1/internal/ui/services' });
  const text = new TextDecoder().decode(listing.bytes);
  if (listing.status !== 200) throw new Error(`Unexpected response code: ${listing.status} (${text})`);
  const largest = (JSON.parse(text) as { Name: string; InstanceCount: number }[])
    // Clients of the servers' own service need only one of them.
    .filter(({ Name, InstanceCount }) => InstanceCount > limit && Name !== 'consul')
    .sort((a, b) => b.InstanceCount - a.InstanceCount)
    .slice(0, MAX_SERVICES);
  const messages: string[] = [];
  for (const { Name } of largest) {
    const path = `/v1/health/service/${encodeURIComponent(Name)}`;
    const { bytes } = await client.send({ method: 'GET', path, headers: UNCOUNTED });
    const entries = JSON.parse(new TextDecoder().decode(bytes)) as HealthEntry[];
    const healthy = entries.filter((entry) => !entry.HasNoAddress && isHealthy(entry, false)).length;
    const isScraped = entries.every(({ Service }) => Service.Tags?.includes(SCRAPE_TAG));
    if (healthy > limit && (await mayBeResolved(client, Name, isScraped)))
      messages.push(
        `service "${Name}" has ${healthy} healthy instances, but a default DNS answer holds ${limit}`,
      );
  }
  return { messages, isFiltered: listing.headers.get('x-consul-results-filtered-by-acls') === 'true' };
}

/** Without a known DNS client, false for scrape targets, or if the leader knows all consumers. */
async function mayBeResolved(client: ApiClient, service: string, isScraped: boolean): Promise<boolean> {
  // The check of failing lookups reports this error.
  const list = await client.get<ConsumerList>(consumersPath(service)).catch(() => undefined);
  if (list?.Consumers.some(({ Protocol }) => Protocol === 'dns')) return true;
  if (isScraped) return false;
  // The note about monitors, such as Prometheus, means no missing consumer.
  return list === undefined || list.Consumers.length === 0 || list.Gaps.length > (list.Monitored ? 1 : 0);
}
