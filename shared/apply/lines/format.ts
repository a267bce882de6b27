/** Recognizes files of `[section]` and `name=value` lines, which must not be read as tables. */

import { isSection, looksLikeAddress, looksLikeUrl } from '../tables/content.ts';

/** `settings` is `env` or `properties`, but nothing says which. `ini` has settings in sections. */
export type LineFormat = 'inventory' | 'ini' | 'env' | 'properties' | 'settings';

const SAMPLE_LENGTH = 100_000;
const COMMENT = /^[#;!]/;
const ASSIGNMENT = /^(export\s+)?[\p{L}\p{N}_.[\]/-]+\s*=/u;
/** A host, and the name of its first variable. */
const HOST = /^([^\s,;|=]+)(?:\s+(\w+)=|\s+#|$)/;

export function settingsFormatOfName(fileName: string): 'env' | 'properties' | undefined {
  if (/\.properties$/i.test(fileName)) return 'properties';
  return /\.env$|(^|[/\\])\.env[.-][^/\\]*$/i.test(fileName) ? 'env' : undefined;
}

/** @returns undefined for a table or a plain list of hosts */
export function lineFormatOf(text: string, fileName: string): LineFormat | undefined {
  const lines = firstLines(text).filter((line) => !COMMENT.test(line) && !/^(sep=.?)?$/.test(line));
  const [first = ''] = lines;
  const entries = lines.filter((line) => !isSection(line));
  const hasSections = entries.length < lines.length;
  const assignments = entries.filter((line) => ASSIGNMENT.test(line)).length;
  if (lines.some(hasAnsibleSyntax)) return 'inventory';
  if (!hasSections && entries.filter(hasAddressCell).length > entries.length / 2) return undefined;
  // A table may have a title such as `env=prod`, and a value may span many lines.
  const hasLongValue = lines.some((line) => ASSIGNMENT.test(line) && /=["'][^"']*$|\\$/.test(line));
  if (ASSIGNMENT.test(entries[0] ?? '') && (assignments > entries.length / 2 || hasLongValue)) {
    if (hasSections) return 'ini';
    return /^(export\s|[A-Z][A-Z\d_]*=)/.test(first) ? 'env' : 'settings';
  }
  const hosts = entries.map((line) => HOST.exec(line)).filter((match) => match !== null);
  if (hasSections) return entries.length === 0 || hosts.length > entries.length / 2 ? 'inventory' : undefined;
  // `10.0.0.1 env=prod` is also a table of two columns.
  const hasVariables = hosts.some(
    ([, host = '', variable]) => variable && (/\.ini$/i.test(fileName) || !looksLikeAddress(host)),
  );
  return hasVariables && hosts.length === entries.length ? 'inventory' : undefined;
}

function firstLines(text: string): string[] {
  return text
    .slice(0, SAMPLE_LENGTH)
    .split(/[\r\n]/)
    .map((line) => line.trim());
}

/** A table's row such as `env=prod,10.0.0.1`, but not `hosts = a.example, b.example`. */
function hasAddressCell(line: string): boolean {
  const isAddress = (cell: string): boolean => looksLikeAddress(cell) || looksLikeUrl(cell);
  const [first = '', ...rest] = line.replace(/ ?= ?/g, '=').split(/[,;|\s]+/);
  return !isAddress(first.slice(first.indexOf('=') + 1)) && rest.some(isAddress);
}

function hasAnsibleSyntax(line: string): boolean {
  if (/^\[[^\s:\]]+:(vars|children)\]/.test(line)) return true;
  const host = HOST.exec(line)?.[1] ?? 'export';
  return host !== 'export' && (/\sansible_\w+=/.test(line) || /\[\w+:\w+(:\d+)?\]/.test(host));
}
