/** Tells from which machine a request comes. */

import { VIA } from '../model/history.ts';
import { isLocalAddress } from './local-checks.ts';

/**
 * A caller on loopback is at its gateway's address.
 *
 * @param caller an address, or `A via B`
 * @returns undefined if every address is a loopback one
 */
export function callingHost(caller: string): string | undefined {
  return caller.split(VIA).find((each) => !isLocalAddress(each));
}
