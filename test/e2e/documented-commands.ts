/** Extracts commands from docs/ so that tests can run them verbatim. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * @param title a section heading; defaults to the whole page
 * @returns the contents of each `sh` or `cron` code block
 */
export function documentedCommands(page: string, title?: string): string[] {
  return [...sectionOf(page, title).matchAll(/^ *```(?:sh|cron)\n(.*?)^ *```/gms)].map(
    ([, commands = '']) => commands,
  );
}

/** Each `sh` code block of a page or section, with the contents of the `text` block that directly follows it, or ''. */
export function documentedExamples(page: string, title?: string): { commands: string; output: string }[] {
  return [...sectionOf(page, title).matchAll(/^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?/gms)].map(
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

function sectionOf(page: string, title: string | undefined): string {
  const text = documentedPage(page);
  return title === undefined
    ? text
    : (text.split(/^## /m).find((each) => each.startsWith(`${title}\n`)) ?? '');
}
