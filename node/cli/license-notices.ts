/** The license notices of the bundled libraries, which the build generates. */

import { readFileSync } from 'node:fs';

/** The name of the file in `dist` and of the executable's asset. */
export const NOTICES_FILE = 'THIRD-PARTY-NOTICES.txt';

export function readNotices(): string {
  const { getAsset, isSea } = process.getBuiltinModule('node:sea');
  if (isSea()) return getAsset(NOTICES_FILE, 'utf8');
  const dist = import.meta.url.endsWith('.ts') ? '../../dist/' : '../';
  return readFileSync(new URL(dist + NOTICES_FILE, import.meta.url), 'utf8');
}
