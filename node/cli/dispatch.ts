/** Dispatches a command line, with Consul's usage texts and exit codes. */

import { messageOf } from '../../shared/errors.ts';
import { closestName } from '../../shared/formats/closest-name.ts';
import type { CliIo } from '../cli-runtime/io.ts';
import { FlagError, HelpRequested, parseFlags } from '../config/flags.ts';
import { type Command, type CommandGroup, printableLines, resolveCommand, UsageError } from './command.ts';
import { flagList, helpOf } from './help.ts';

/** Consul's exit code for a missing or unknown command. */
const EXIT_UNKNOWN_COMMAND = 127;
const MISPLACED_FLAGS =
  'Invalid flags before the subcommand. If these flags are for\nthe subcommand, please put them after the subcommand.\n\n';

/** @returns the exit code */
export async function dispatch(root: CommandGroup, args: readonly string[], io: CliIo): Promise<number> {
  const [first = ''] = args;
  if (io.env.COMP_LINE !== undefined || /^--?autocomplete-(?:un)?install$/.test(first)) {
    const { runCompletion } = await import('./completion.ts');
    return runCompletion(root, first, io);
  }
  const words = ['-v', '-version', '--version'].includes(first) ? ['version', ...args.slice(1)] : args;
  const dashes = words.indexOf('--');
  const options = dashes < 0 ? words : words.slice(0, dashes);
  const names = options.filter((word) => !word.startsWith('-'));
  // A help flag anywhere before `--` prints the help of the named command.
  const isHelp = options.some((word) => /^(?:-h|--?help)$/.test(word));
  const isMisplaced = !isHelp && words[0]?.startsWith('-') === true;
  const { entry, rest } = await resolveCommand(
    root,
    isHelp ? names : isMisplaced ? names.slice(0, 1) : words,
  );
  if (isHelp && (entry !== root || names.length === 0)) {
    io.out(await helpOf(entry));
    return 0;
  }
  if (isMisplaced || entry.kind === 'group') {
    const isFlagFirst = isMisplaced && entry !== root;
    const commands = entry.kind === 'group' ? Object.keys(entry.commands) : [];
    io.err(`${isFlagFirst ? MISPLACED_FLAGS : ''}${await helpOf(entry)}${didYouMean('', rest[0], commands)}`);
    return entry === root ? EXIT_UNKNOWN_COMMAND : 1;
  }
  return run(entry, rest, io);
}

function didYouMean(dash: string, word = '', names: readonly string[]): string {
  const suggestion = closestName(word, names);
  return suggestion === undefined ? '' : `Did you mean ${dash}${suggestion}?\n`;
}

async function run(command: Command, args: readonly string[], io: CliIo): Promise<number> {
  try {
    const outcome = await command.run(parseFlags(args, command.flags), io);
    if (typeof outcome === 'number') return outcome;
    io.out(printableLines(outcome));
    return 0;
  } catch (error) {
    if (error instanceof HelpRequested) {
      io.out(await helpOf(command));
      return 0;
    }
    io.err(`${printableLines(messageOf(error))}\n`);
    // Repeat the error after the flag list, which may be longer than the screen.
    if (error instanceof FlagError) {
      const reason = messageOf(error);
      const [, unknown] = /not defined: -(.+)/.exec(reason) ?? [];
      const names = command.flags.map(({ name }) => name);
      io.err(`${flagList(command.flags)}\n${reason}\n${didYouMean('-', unknown, names)}`);
    }
    if (error instanceof UsageError) io.err(`\n${await helpOf(command)}`);
    return 1;
  }
}
