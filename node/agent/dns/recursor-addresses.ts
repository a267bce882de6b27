/** Resolves the host names in `recursors` once, because the system's resolver may send its queries to this agent. */

import { lookup } from 'node:dns/promises';
import { parseServerName } from '../../../shared/dns/addresses.ts';
import { messageOf } from '../../../shared/errors.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';

/** Prefers a name's IPv4 address. @throws Error if a name cannot be resolved */
export function recursorAddresses(recursors: readonly string[]): Promise<string[]> {
  return Promise.all(recursors.map(addressOf));
}

async function addressOf(recursor: string): Promise<string> {
  const named = parseServerName(recursor);
  if (named === undefined) return recursor;
  try {
    const { address } = await lookup(named.host, { order: 'ipv4first' });
    return joinHostPort(address, named.port);
  } catch (cause) {
    throw new Error(`Invalid recursor address: lookup ${named.host}: ${messageOf(cause)}`, { cause });
  }
}
