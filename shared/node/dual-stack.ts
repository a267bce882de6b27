/** Dual-stack listeners: as in Go programs, 0.0.0.0 means every address of both IP versions. */

import { readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';

/**
 * The kernel lowers this to its own limit. Node's default of 511 drops connections when Prometheus starts and opens
 * one per service.
 */
export const LISTEN_BACKLOG = 65_535;

/** Returns the address to bind for a configured one. IPv4 peers of `::` appear as `::ffff:a.b.c.d`. */
export function listenAddress(configured: string): string {
  return configured === '0.0.0.0' && hasIpv6() && acceptsMappedIpv4() ? '::' : configured;
}

/** Returns the IP versions that a UDP socket bound to `0.0.0.0` or `::` receives. */
export function wildcardFamilies(bound: string): number[] {
  if (bound === '0.0.0.0') return [4];
  return acceptsMappedIpv4() ? [4, 6] : [6];
}

function hasIpv6(): boolean {
  try {
    return Object.values(networkInterfaces()).some((list) => list?.some(({ family }) => family === 'IPv6'));
  } catch {
    // A sandbox may forbid listing interfaces; IPv4 always works.
    return false;
  }
}

/** Node cannot clear IPV6_V6ONLY on UDP sockets, so the system default decides. The BSDs set it. */
function acceptsMappedIpv4(): boolean {
  try {
    return readFileSync('/proc/sys/net/ipv6/bindv6only', 'utf8').trim() === '0';
  } catch {
    return ['linux', 'darwin', 'win32'].includes(process.platform);
  }
}
