/** Saves text as a file through the browser. */

import type { Clock } from '../../../shared/env.ts';

/** Browsers read the URL after the click has returned. */
const URL_LIFETIME_MS = 60_000;

export function download(clock: Clock, fileName: string, text: string): void {
  const href = URL.createObjectURL(new Blob([text]));
  Object.assign(document.createElement('a'), { href, download: fileName }).click();
  clock.setTimer(URL_LIFETIME_MS, () => URL.revokeObjectURL(href));
}
