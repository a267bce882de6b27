/** SRV provider: discovers agents in the DNS records of `_SERVICE._PROTO.DOMAIN` (RFC 2782). */

import { Resolver } from 'node:dns/promises';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import type { FindAgents } from './cloud-api.ts';

const RESOLVER_OPTIONS = { timeout: 5000, tries: 2 };

export const findBySrvRecords: FindAgents = async (of, { nameServers }) => {
  // A new resolver reads resolv.conf again and has no cached answers.
  const resolver = new Resolver(RESOLVER_OPTIONS);
  if (nameServers !== undefined) resolver.setServers(nameServers);
  const records = await resolver.resolveSrv(`_${of('service')}._${of('proto') || 'tcp'}.${of('domain')}`);
  // The root as a target means that the service is not available.
  return records
    .filter(({ name }) => name !== '' && name !== '.')
    .sort((a, b) => a.priority - b.priority)
    .map(({ name, port }) => joinHostPort(name, port));
};
