/** An answer before it is written: a response code and three sections of records. */

import type { ResourceRecord } from './message.ts';
import { RCODE_NOERROR, RCODE_NXDOMAIN, RCODE_REFUSED, RCODE_SERVFAIL } from './record-types.ts';

export interface Sections {
  readonly rcode: number;
  readonly answers: readonly ResourceRecord[];
  readonly authority: readonly ResourceRecord[];
  /** Without OPT. */
  readonly additional: readonly ResourceRecord[];
  /** Present if the answer may be trimmed to fit. */
  readonly trim?: TrimRule;
  /** Sets the TC flag. */
  readonly isTruncated?: boolean;
}

export interface TrimRule {
  /** The number of answers before limits. `answers` may already omit records that cannot fit. */
  readonly total: number;
  /** SRV answers have a lower count limit over TCP and HTTPS. */
  readonly isSrv: boolean;
}

const NONE: readonly ResourceRecord[] = [];

export const EMPTY_SECTIONS: Sections = {
  rcode: RCODE_NOERROR,
  answers: NONE,
  authority: NONE,
  additional: NONE,
};

export const SERVFAIL_SECTIONS: Sections = { ...EMPTY_SECTIONS, rcode: RCODE_SERVFAIL };
export const REFUSED_SECTIONS: Sections = { ...EMPTY_SECTIONS, rcode: RCODE_REFUSED };

export function answered(
  answers: readonly ResourceRecord[],
  additional: readonly ResourceRecord[] = NONE,
): Sections {
  return { rcode: RCODE_NOERROR, answers, authority: NONE, additional };
}

/** NXDOMAIN. `soa` carries the negative-caching TTL. */
export function nameError(soa: ResourceRecord): Sections {
  return { rcode: RCODE_NXDOMAIN, answers: NONE, authority: [soa], additional: NONE };
}

/** NOERROR without data. */
export function noData(soa: ResourceRecord): Sections {
  return { rcode: RCODE_NOERROR, answers: NONE, authority: [soa], additional: NONE };
}
