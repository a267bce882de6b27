/** Tells from which machine a request comes. */

import { VIA } from '../model/history.ts';
import { isLocalAddress } from './local-checks.ts';

/**
 * A caller on loopback is at its gateway's address.
 *
 * @param caller an address, or `A via B`
 * @returns a loopback address only if there is no other
 */
export function callingHost(caller: string): string {
  const hops = caller.split(VIA);
  return hops.find((each) => !isLocalAddress(each)) ?? hops[0] ?? '';
}
