/** Counts DNS queries by caller, and makes them take turns. */

import { RCODE_SERVFAIL } from '../dns/record-types.ts';
import type { DnsResolver } from '../dns/resolver.ts';
import { type CallerTable, DNS_CALLER } from './caller-table.ts';

export interface QueryHandler extends Pick<DnsResolver, 'answer'> {
  /** Whether the address's further UDP queries should stay in the listener's queue. */
  isBacklogged?(address: string): boolean;
  /** Called for each UDP query that the listener drops from the address's queue. */
  dropped?(address: string): void;
}

/** Half of a UDP listener's pending queries. */
const MAX_OPEN = 4096;
/** Keeps a lane busy between two turns of the listener. */
const MAX_WAITING = 128;

export function fairDns(answer: DnsResolver['answer'], callers: CallerTable): QueryHandler {
  return {
    answer: inLanes(answer, callers),
    isBacklogged(address) {
      const { questions, lanes } = callers.of(DNS_CALLER, address);
      return questions >= MAX_OPEN || (lanes.get('udp')?.dns?.waiting ?? 0) >= MAX_WAITING;
    },
    dropped: (address) => callers.count(DNS_CALLER, address, 1, 0, 1),
  };
}

function inLanes(answer: DnsResolver['answer'], callers: CallerTable): DnsResolver['answer'] {
  return (query, transport, address, port) => {
    const caller = callers.of(DNS_CALLER, address);
    caller.requests++;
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
