/** Counts DNS queries by caller, and makes them take turns. */

import { RCODE_SERVFAIL } from '../dns/record-types.ts';
import type { DnsResolver } from '../dns/resolver.ts';
import type { CallerTable } from './caller-table.ts';

/** Half of a UDP listener's pending queries. Further ones of the same caller are dropped. */
const MAX_OPEN = 4096;

export function fairDns(
  answer: DnsResolver['answer'],
  callers: CallerTable,
  token: () => string,
): DnsResolver['answer'] {
  return (query, transport, address, port) => {
    const caller = callers.of(token(), address);
    caller.requests++;
    if (transport === 'udp' && caller.questions >= MAX_OPEN) return undefined;
    const ticket = callers.enter(caller, transport, 'dns');
    const ask = () => answer(query, transport, address, port);
    const reply = ticket?.turn === undefined ? ask() : ticket.turn.then(ask);
    if (!(reply instanceof Promise)) {
      ticket?.leave('done');
      return reply;
    }
    caller.questions++;
    const end = (message?: Uint8Array) => {
      caller.questions--;
      const rcode = (message?.[3] ?? RCODE_SERVFAIL) & 0x0f;
      ticket?.leave(rcode === RCODE_SERVFAIL ? 'failed' : 'done');
    };
    reply.then(end, () => end());
    return reply;
  };
}
