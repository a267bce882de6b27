/** mDNS provider: discovers a service's responders on the local network (RFC 6762). */

import { createSocket } from 'node:dgram';
import { decodeMessage, encodeQuery, type ResourceRecord } from '../../../shared/dns/message.ts';
import { type Name, nameFromText } from '../../../shared/dns/name.ts';
import { CLASS_IN, TYPE_A, TYPE_AAAA, TYPE_PTR } from '../../../shared/dns/record-types.ts';
import { parseDurationMs } from '../../../shared/formats/durations.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { formatIp } from '../../../shared/formats/ip.ts';
import type { FindAgents } from './cloud-api.ts';

const GROUP = { address: '224.0.0.251', port: 5353 };
/** The QU bit, which requests unicast responses. */
const UNICAST_ANSWER = 0x8000;
const MAX_RECORDS = 10_000;

export const findByMulticast: FindAgents = async (of, { clock, multicastDns = GROUP }) => {
  const name = nameFromText(`${of('service')}.${of('domain') || 'local'}`.replace(/\.?$/, '.'));
  if (name === undefined) throw new Error(`${of('service')} is not a valid DNS name`);
  const timeoutMs = parseDurationMs(of('timeout') || '5s');
  const records: ResourceRecord[] = [];
  const socket = createSocket('udp4', (bytes) => {
    try {
      const { answers, additional } = decodeMessage(bytes);
      if (records.length < MAX_RECORDS) records.push(...answers, ...additional);
    } catch {
      // Any host on the network can send malformed packets, so ignore them.
    }
  });
  try {
    const { promise: failed, reject } = Promise.withResolvers<never>();
    socket.on('error', reject);
    const query = encodeQuery({
      id: 0,
      name,
      type: TYPE_PTR,
      questionClass: CLASS_IN | UNICAST_ANSWER,
      wantsRecursion: false,
    });
    socket.send(query, multicastDns.port, multicastDns.address, (error) => error && reject(error));
    await Promise.race([failed, new Promise<void>((done) => clock.setTimer(timeoutMs, done))]);
  } finally {
    socket.close();
  }
  return agentsIn(records, name, [
    ...(isWanted(of('v6')) ? [TYPE_AAAA] : []),
    ...(isWanted(of('v4')) ? [TYPE_A] : []),
  ]);
};

const isWanted = (given: string) => !/^(?:0|f|false)$/i.test(given);

/**
 * Follows PTR records to SRV records and then to addresses.
 * @param types address record types in order of preference
 */
function agentsIn(records: readonly ResourceRecord[], service: Name, types: readonly number[]): string[] {
  const instances = records.flatMap(({ owner, rdata }) =>
    rdata.kind === 'name' && (owner ?? service).folded === service.folded ? rdata.name.folded : [],
  );
  return records.flatMap(({ owner, rdata }) => {
    if (rdata.kind !== 'srv' || !instances.includes(owner?.folded ?? '')) return [];
    const ofHost = records.filter((record) => record.owner?.folded === rdata.target.folded);
    const best = types.flatMap((type) => ofHost.filter((record) => record.type === type))[0]?.rdata;
    return best?.kind === 'bytes' ? joinHostPort(formatIp(best.bytes), rdata.port) : [];
  });
}
