/** Makes the modes in a package independent of the umask of the checkout and the build. */

import { chmodSync, lstatSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

/** Like `chmod -R u=rwX,go=rX`. Use it only on a staging copy, because a checkout may hold secrets. */
export function normalizeModes(path: string): void {
  const stats = lstatSync(path);
  if (stats.isSymbolicLink()) return;
  chmodSync(path, stats.mode & 0o100 ? 0o755 : 0o644);
  if (stats.isDirectory()) for (const name of readdirSync(path)) normalizeModes(join(path, name));
}
