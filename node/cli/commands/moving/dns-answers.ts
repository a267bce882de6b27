/** What an agent answers by DNS, whole and in an order that can be compared. */

import { lookup } from 'node:dns/promises';
import { decodeMessage } from '../../../../shared/dns/message.ts';
import { nameFromText } from '../../../../shared/dns/name.ts';
import { presentData } from '../../../../shared/dns/presentation.ts';
import { encodeQuery } from '../../../../shared/dns/query.ts';
import { recordTypeName, TYPE_A, TYPE_AAAA, TYPE_SRV } from '../../../../shared/dns/record-types.ts';
import { realEnv } from '../../../../shared/env.ts';
import { silentLogger } from '../../../../shared/log.ts';
import { createRecursor } from '../../../../shared/node/dns/recursor.ts';
import type { ApiClient } from '../../api-client.ts';
import type { CliIo } from '../../command.ts';
import type { Fields } from './contents.ts';
import { inParallel } from './sources.ts';

const TYPES = [TYPE_A, TYPE_AAAA, TYPE_SRV];
const TIMEOUT_MS = 5000;

/**
 * By service and type of record. By TCP, as answers by UDP are cut to a few instances, others each time.
 *
 * @param httpAt where the agent has its API; its DNS server is where the agent says, and there where that is "anywhere"
 * @throws Error when the agent has none, or it doesn't answer
 */
export async function dnsAnswers(
  client: ApiClient,
  httpAt: string,
  services: readonly string[],
  io: CliIo,
): Promise<ReadonlyMap<string, string>> {
  const { domain, server } = await dnsServerOf(client, httpAt);
  const recursor = createRecursor({ env: { clock: io.clock, random: realEnv.random }, log: silentLogger });
  const questions = services.flatMap((service) => TYPES.map((type) => ({ service, type })));
  const answers = await inParallel(questions, async ({ service, type }) => {
    const name = nameFromText(`${service}.service.${domain}`);
    // Some names fit the API, but not DNS.
    if (name === undefined) return undefined;
    const reply = await recursor.exchange(server, encodeQuery({ id: 1, name, type }), 'tcp', TIMEOUT_MS);
    const { answers: records, flags } = decodeMessage(reply);
    const said = records.map((record) => `${recordTypeName(record.type)} ${presentData(record)}`).sort();
    return [`${service} ${recordTypeName(type)}`, [`status ${flags & 0xf}`, ...said].join(', ')] as const;
  });
  return new Map(answers.filter((answer) => answer !== undefined));
}

async function dnsServerOf(client: ApiClient, httpAt: string): Promise<{ domain: string; server: string }> {
  const { DebugConfig } = await client.get<{ readonly DebugConfig: Fields }>('/v1/agent/self');
  const listens = (DebugConfig.DNSAddrs as readonly string[] | null) ?? [];
  const tcp = listens.find((address) => address.startsWith('tcp://'));
  if (tcp === undefined) throw new Error(`the agent at ${httpAt} has no DNS listener`);
  // As http, because URL knows the parts of few other schemes.
  const { hostname, port } = new URL(tcp.replace('tcp:', 'http:'));
  const isAnywhere = hostname === '0.0.0.0' || hostname === '[::]';
  const host = isAnywhere ? new URL(httpAt.includes('://') ? httpAt : `http://${httpAt}`).hostname : hostname;
  const { address, family } = await lookup(host.replace(/^\[|\]$/g, ''));
  const domain = String(DebugConfig.DNSDomain).replace(/^\.|\.$/g, '');
  return { domain, server: `${family === 6 ? `[${address}]` : address}:${port || 80}` };
}
