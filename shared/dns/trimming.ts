/** Trims answers to the size limits of the transport and client. */

import type { DnsConfig } from './config.ts';
import { HEADER_BYTES, MAX_MESSAGE_BYTES, type ResourceRecord } from './message.ts';
import { smallestSize, uncompressedSize } from './message-writer.ts';
import { TYPE_TXT } from './record-types.ts';
import type { Sections } from './sections.ts';

/** `https` has the same limits as `tcp`. */
export type DnsTransport = 'udp' | 'tcp' | 'https';

const PLAIN_UDP_BYTES = 512;
/** The largest IPv4 datagram payload, minus the OPT record appended after trimming. */
const MAX_UDP_BYTES = 65467;
const UDP_ROOM_BYTES = 8;
const MAX_STREAM_BYTES = 65523;
/** The upper bound on `udp_answer_limit`. */
const MAX_PLAIN_UDP_ANSWERS = 8;
const MAX_STREAM_ANSWERS = 4096;
const MAX_STREAM_SRV_ANSWERS = 1024;
/** Owner pointer, fixed fields and an IPv4 address. */
const SMALLEST_ANSWER_BYTES = 16;
const SMALLEST_QUESTION_BYTES = 5;

export interface SizeLimits {
  readonly isStream: boolean;
  /** The message size limit, excluding OPT. */
  readonly maxBytes: number;
  /** The answer count limit for clients restricted to 512 bytes, otherwise undefined. */
  readonly maxAnswers: number | undefined;
}

/** @param udpSize the client's EDNS payload size, or undefined without EDNS */
export function sizeLimits(
  transport: DnsTransport,
  udpSize: number | undefined,
  optBytes: number,
  config: DnsConfig,
): SizeLimits {
  if (transport !== 'udp') {
    const maxBytes = Math.min(MAX_STREAM_BYTES, MAX_MESSAGE_BYTES - optBytes);
    return { isStream: true, maxBytes, maxAnswers: undefined };
  }
  const size = Math.min(MAX_UDP_BYTES, Math.max(PLAIN_UDP_BYTES, udpSize ?? 0));
  const maxAnswers =
    size === PLAIN_UDP_BYTES ? Math.min(MAX_PLAIN_UDP_ANSWERS, config.udpAnswerLimit) : undefined;
  return { isStream: false, maxBytes: size - Math.max(UDP_ROOM_BYTES, optBytes), maxAnswers };
}

/** An upper bound on how many of `total` answers can be sent, so that the rest need not be built. */
export function maxSendableAnswers(limits: SizeLimits, total: number, isSrv: boolean): number {
  if (limits.maxAnswers !== undefined) return Math.min(total, limits.maxAnswers);
  const streamCap = isSrv ? MAX_STREAM_SRV_ANSWERS : MAX_STREAM_ANSWERS;
  const byCount = limits.isStream ? Math.min(total, streamCap) : total;
  return Math.min(byCount, Math.floor(limits.maxBytes / SMALLEST_ANSWER_BYTES) + 1);
}

export interface Measure {
  /** Length of the question's name on the wire. */
  readonly questionNameBytes: number;
  readonly compresses: boolean;
  /** Exact size of the message with compression and without OPT. */
  compressedSize(sections: Sections): number;
}

/**
 * Keeps as many answers as fit, but at least one. Before any answer is removed, the additional section is
 * reduced to one address record or CNAME chain per SRV target.
 */
export function trimSections(
  sections: Sections,
  limits: SizeLimits,
  measure: Measure,
  enableTruncate: boolean,
): Sections {
  const rule = sections.trim;
  if (rule === undefined) return sections;
  const allowed = maxSendableAnswers(limits, rule.total, rule.isSrv);
  const isCapped = allowed < rule.total;
  // Consul measures a capped answer without compression, although it sends it compressed.
  const compresses = measure.compresses && !(isCapped && limits.maxAnswers !== undefined);
  const addresses = addressIndex(sections.additional);
  const firstAnswers = (count: number): Sections => {
    const answers = sections.answers.slice(0, count);
    return { ...sections, answers, additional: targetAddresses(answers, addresses) };
  };
  const fits = (candidate: Sections) => isWithin(candidate, limits.maxBytes, compresses, measure);
  const whole = isCapped ? firstAnswers(allowed) : sections;
  if (fits(whole)) return isCapped ? withTruncation(whole, enableTruncate) : whole;
  if (whole.answers.length <= 1) return isCapped ? withTruncation(whole, enableTruncate) : whole;
  const count = largestFitting(whole.answers, addresses, limits.maxBytes, (n) => fits(firstAnswers(n)));
  return withTruncation(firstAnswers(count), enableTruncate && count < rule.total);
}

/** The largest n, 1 ≤ n ≤ all, for which `fits(n)`; 1 when none does. Sizes grow with n. */
function largestFitting(
  answers: readonly ResourceRecord[],
  addresses: ReadonlyMap<string, ResourceRecord>,
  maxBytes: number,
  fits: (count: number) => boolean,
): number {
  // The size estimate is usually exact, so the first attempt usually succeeds.
  let high = Math.max(1, possiblyFitting(answers, addresses, maxBytes));
  if (fits(high)) return high;
  let low = 1;
  high--;
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (fits(middle)) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** An upper bound on the answers that fit with their target addresses, based on minimum record sizes. */
function possiblyFitting(
  answers: readonly ResourceRecord[],
  addresses: ReadonlyMap<string, ResourceRecord>,
  maxBytes: number,
): number {
  const seen = new Set<string>();
  let bytes = HEADER_BYTES + SMALLEST_QUESTION_BYTES;
  let count = 0;
  for (const answer of answers) {
    bytes += smallestSize(answer);
    for (const address of addressesOfTarget(answer, addresses, seen)) bytes += smallestSize(address);
    if (bytes > maxBytes) break;
    count++;
  }
  return count;
}

function isWithin(sections: Sections, maxBytes: number, compresses: boolean, measure: Measure): boolean {
  const fixed = HEADER_BYTES + measure.questionNameBytes + 4;
  let largest = fixed;
  let smallest = fixed;
  for (const section of [sections.answers, sections.authority, sections.additional]) {
    for (const record of section) {
      largest += uncompressedSize(record, measure.questionNameBytes);
      smallest += smallestSize(record);
    }
  }
  if (largest <= maxBytes) return true;
  return compresses && smallest <= maxBytes && measure.compressedSize(sections) <= maxBytes;
}

/**
 * The first address or CNAME record per owner. TXT records are skipped, so that they cannot displace an
 * address.
 */
function addressIndex(additional: readonly ResourceRecord[]): ReadonlyMap<string, ResourceRecord> {
  const index = new Map<string, ResourceRecord>();
  for (const record of additional) {
    const isText = record.type === TYPE_TXT;
    const owner = record.owner?.folded;
    if (!isText && owner !== undefined && !index.has(owner)) index.set(owner, record);
  }
  return index;
}

function targetAddresses(
  answers: readonly ResourceRecord[],
  addresses: ReadonlyMap<string, ResourceRecord>,
): ResourceRecord[] {
  const seen = new Set<string>();
  return addresses.size === 0 ? [] : answers.flatMap((answer) => addressesOfTarget(answer, addresses, seen));
}

/** Collects the records of an SRV target, following CNAMEs. Adds the visited names to `seen`. */
function addressesOfTarget(
  answer: ResourceRecord,
  addresses: ReadonlyMap<string, ResourceRecord>,
  seen: Set<string>,
): ResourceRecord[] {
  const found: ResourceRecord[] = [];
  let target = answer.rdata.kind === 'srv' ? answer.rdata.target.folded : undefined;
  while (target !== undefined && !seen.has(target)) {
    seen.add(target);
    const record = addresses.get(target);
    if (record !== undefined) found.push(record);
    target = record?.rdata.kind === 'name' ? record.rdata.name.folded : undefined;
  }
  return found;
}

function withTruncation(sections: Sections, enableTruncate: boolean): Sections {
  return { ...sections, isTruncated: enableTruncate };
}
