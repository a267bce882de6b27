/** Extracts commands from docs/ so that tests can run them verbatim. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * @param title a section heading; defaults to the whole page
 * @returns the contents of each `sh` or `cron` code block
 */
export function documentedCommands(page: string, title?: string): string[] {
  const text = readFileSync(join(import.meta.dirname, '../../docs', page), 'utf8');
  const part = title === undefined ? text : text.split(/^## /m).find((each) => each.startsWith(`${title}\n`));
  return [...(part ?? '').matchAll(/^ *```(?:sh|cron)\n(.*?)^ *```/gms)].map(([, commands = '']) => commands);
}
