/** Recognizes checks that probe whichever machine runs them. */

import type { CheckDefinition } from '../model/definitions.ts';
import { NETWORK_TARGETS } from './check-targets.ts';

/** A URL or `host:port` whose host is loopback, unspecified or omitted. */
const LOCAL_TARGET =
  /^(?:https?:\/\/(?:[^/@]*@)?)?(?:(?:[\w.-]+\.)?localhost\.?|127(?:\.\d+){1,3}|0\.0\.0\.0|\[::1?\]|(?=:\d))(?:[:/?#]|$)/i;

export function probesLocalhost(check: CheckDefinition): boolean {
  return NETWORK_TARGETS.some((field) => LOCAL_TARGET.test(check[field] ?? ''));
}

/** @param address a host name or IP address without a port */
export function isLocalAddress(address: string): boolean {
  return address === '::1' || LOCAL_TARGET.test(address);
}
