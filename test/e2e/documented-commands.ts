/** Extracts commands from docs/ so that tests can run them verbatim. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * @param title a section heading; defaults to the whole page
 * @returns the contents of each `sh` or `cron` code block
 */
export function documentedCommands(page: string, title?: string): string[] {
  const text = documentedPage(page);
  const part = title === undefined ? text : text.split(/^## /m).find((each) => each.startsWith(`${title}\n`));
  return [...(part ?? '').matchAll(/^ *```(?:sh|cron)\n(.*?)^ *```/gms)].map(([, commands = '']) => commands);
}

/** Each `sh` code block of a page, with the contents of the `text` block that directly follows it, or ''. */
export function documentedExamples(page: string): { commands: string; output: string }[] {
  return [...documentedPage(page).matchAll(/^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?/gms)].map(
    ([, commands = '', output = '']) => ({ commands, output }),
  );
}

export function documentedPage(page: string): string {
  return readFileSync(join(import.meta.dirname, '../../docs', page), 'utf8');
}

/** The pages add line breaks to compact JSON and between responses. */
export const withoutSpace = (text: string): string => text.replace(/\s/g, '');

/** `…` matches any text. Punctuation becomes hexadecimal escapes, so the source also suits a quoted `grep -P`. */
export function patternOf(output: string): RegExp {
  const escaped = withoutSpace(output).replace(
    /[!-/:-@[-`{-~]/g,
    (mark) => `\\x${mark.charCodeAt(0).toString(16)}`,
  );
  return new RegExp(`^${escaped.replaceAll('…', '.*')}$`);
}
