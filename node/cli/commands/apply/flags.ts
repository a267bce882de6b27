/** The flags of `apply`, and the combinations that it refuses. */

import { ROW_NUMBERS, type TableOptions } from '../../../../shared/apply/tables/options.ts';
import { bool, type Call, duration, list, text } from '../../command.ts';
import { HEADERS_VARIABLE, isUrl, sourceHeaders } from './download.ts';
import { parseRemovalLimit, type RemovalLimit } from './removal-limit.ts';
import { TABLE_FLAGS, tableOptions } from './table-flags.ts';

const MIN_INTERVAL_MS = 1000;

export const APPLY_FLAGS = {
  f: list('File, directory or HTTP(S) URL to read, or - for standard input. Repeatable.'),
  'header-file': text(
    `File with the request headers for URLs, one "Name: value" per line. Default: the lines in ${HEADERS_VARIABLE}.`,
  ),
  'source-timeout': duration('Time limit for reading one URL. Default: 2m.', '2m'),
  every: duration(
    'Keep running, and apply the input at this interval. Implies -yes, -hide-values and, unless -prune=false is given, -prune.',
    '0s',
  ),
  listen: text('With -every, serve /ready and /metrics on this `address`, such as 127.0.0.1:8080 or :8080.'),
  tree: list('Directory whose files are stored as keys, named by their paths. Repeatable.'),
  'trim-newline': bool('With -tree, remove the final line break from files of one line.'),
  prefix: text('Folder to put all keys of the input in.'),
  owner: text('Name to record as the owner of these entries. Required.'),
  yes: bool('Apply the plan without asking.'),
  check: bool('Change nothing, and exit with 2 if the registry differs from the input.'),
  prune: bool('Remove entries of this owner that are not in the input.'),
  'max-remove': text(
    'Change nothing if -prune would remove more instances, or more keys, than this number or share: 20, 10%. Default with -yes or -every: refuse a net loss of more than half and more than 10, and a run that keeps none.',
  ),
  'allow-empty': bool('Let -prune accept empty input, and lift the default of -max-remove.'),
  'take-over': bool('Transfer entries that belong to another owner.'),
  'hide-values': bool('Omit the values of keys from the plan.'),
  tag: list('Tag to add to every instance. Repeatable.'),
  ...TABLE_FLAGS,
  encoding: text('Encoding of files without a byte order mark, such as gbk or windows-1252. Default: UTF-8.'),
};

type Given = Call<typeof APPLY_FLAGS>;

export type ApplyFlags = Given['flags'] & {
  readonly limit: RemovalLimit | undefined;
  readonly table: TableOptions;
};

/** @throws Error for an invalid flag or combination */
export function checkedFlags({ args, flags: given, io, isGiven }: Given): ApplyFlags {
  const implied = { yes: true, 'hide-values': true, prune: given.prune || !isGiven('prune') };
  const flags = isGiven('every') ? { ...given, ...implied } : given;
  const { owner, prune } = flags;
  if (args.length > 0 || flags.f.length + flags.tree.length === 0)
    throw new Error('Specify each file, directory or URL with -f or -tree.');
  if (!/^\w[\w.-]{0,63}$/.test(owner))
    throw new Error('Specify -owner: a name of up to 64 letters, digits, dots, dashes and underscores.');
  if (flags.tag.includes('')) throw new Error('-tag must not be empty.');
  const limit = parseRemovalLimit(flags['max-remove']);
  if (limit && !prune) throw new Error('-max-remove needs -prune, without which nothing is removed.');
  if (flags.f.includes('-') && !flags.yes && !flags.check)
    throw new Error('-f - needs -yes or -check, because the confirmation is also read from standard input.');
  if (isGiven('every') && flags.every < MIN_INTERVAL_MS) throw new Error('-every must be at least 1s.');
  if (isGiven('every') && flags.check) throw new Error('-every cannot be combined with -check.');
  if (isGiven('every') && flags.f.includes('-'))
    throw new Error('-every cannot read standard input again. Name a file or URL with -f.');
  if (isGiven('every') && flags['skip-row'].some((selector) => ROW_NUMBERS.test(selector)))
    throw new Error(
      'With -every, -skip-row takes the text of a first cell, because an edit changes row numbers.',
    );
  if (flags.listen !== '' && !isGiven('every')) throw new Error('-listen needs -every.');
  if (flags['source-timeout'] <= 0) throw new Error('-source-timeout must be positive.');
  if (flags['header-file'] !== '' && !flags.f.some(isUrl))
    throw new Error('-header-file needs -f with a URL.');
  // Each pass reads the headers again, but a mistake in them should stop the start.
  sourceHeaders(flags.f, flags['header-file'], io.env);
  return { ...flags, limit, table: tableOptions(flags) };
}
