/** Fetches an agent's complete DNS answers, sorted for comparison. */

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
 * Returns the answers by service and record type. Uses TCP because UDP answers are a random subset of the
 * instances.
 *
 * @param httpAt the agent's HTTP address, whose host is used if DNS listens on a wildcard address
 * @throws Error if the agent has no DNS listener or does not respond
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
    // Some service names are valid in the API but not in DNS.
    if (name === undefined) return undefined;
    const reply = await recursor.exchange(server, encodeQuery({ id: 1, name, type }), 'tcp', TIMEOUT_MS);
    const { answers: records, flags } = decodeMessage(reply);
    const formatted = records.map((record) => `${recordTypeName(record.type)} ${presentData(record)}`).sort();
    return [
      `${service} ${recordTypeName(type)}`,
      [`status ${flags & 0xf}`, ...formatted].join(', '),
    ] as const;
  });
  return new Map(answers.filter((answer) => answer !== undefined));
}

async function dnsServerOf(client: ApiClient, httpAt: string): Promise<{ domain: string; server: string }> {
  const { DebugConfig } = await client.get<{ readonly DebugConfig: Fields }>('/v1/agent/self');
  const listens = (DebugConfig.DNSAddrs as readonly string[] | null) ?? [];
  const tcp = listens.find((address) => address.startsWith('tcp://'));
  if (tcp === undefined) throw new Error(`the agent at ${httpAt} has no DNS listener`);
  // `URL` fully parses only a few schemes, so parse the address as HTTP.
  const { hostname, port } = new URL(tcp.replace('tcp:', 'http:'));
  const isWildcard = hostname === '0.0.0.0' || hostname === '[::]';
  const host = isWildcard ? new URL(httpAt.includes('://') ? httpAt : `http://${httpAt}`).hostname : hostname;
  const { address, family } = await lookup(host.replace(/^\[|\]$/g, ''));
  const domain = String(DebugConfig.DNSDomain).replace(/^\.|\.$/g, '');
  return { domain, server: `${family === 6 ? `[${address}]` : address}:${port || 80}` };
}
