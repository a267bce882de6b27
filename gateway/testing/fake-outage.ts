/** An outage state that a test sets by hand. */

import { type Clock, until } from '../../shared/env.ts';
import type { OutageState } from '../upstream/outage.ts';

export function fakeOutage(clock: Clock): OutageState & { isOn: boolean } {
  const outage = {
    isOn: false,
    isOutage: () => outage.isOn,
    isDegraded: () => outage.isOn,
    waitFor: (work: Promise<unknown>, limitMs: number) =>
      until(clock, limitMs, (wake) => {
        work.then(wake, wake);
        return () => undefined;
      }),
  };
  return outage;
}
