/** Declarative commands: help text, typed flags and a handler. */

import { parseDurationMs } from '../../shared/formats/durations.ts';
import type { Uint64 } from '../../shared/model/schema.ts';
import type { CliIo } from '../cli-runtime/io.ts';
import type { FlagSpec, FlagValue, ParsedFlags } from '../config/flags.ts';

/** Text for standard output, or an exit code if the command printed its own output. */
export type Outcome = string | number;

/** A command as seen by the dispatcher. */
export interface Command {
  readonly kind: 'command';
  /** One line for the list of commands. */
  readonly synopsis: string;
  /** First block of the help, from `Usage: ` on; flags are listed after it. */
  readonly usage: string;
  readonly flags: readonly FlagSpec[];
  /** The connection flags among `flags`, which the help lists separately. */
  readonly clientFlags?: readonly FlagSpec[];
  /** @throws UsageError, or any other Error, whose message is printed before exiting with 1 */
  run(flags: ParsedFlags, io: CliIo): Promise<Outcome>;
}

export interface CommandGroup {
  readonly kind: 'group';
  readonly synopsis: string;
  /** First line of the help, `Usage: proconsul kv <subcommand> [options] [args]`, and a paragraph. */
  readonly usage: string;
  readonly commands: Readonly<Record<string, Command | CommandGroup | LazyCommand>>;
  /** Printed below the command list in the help. */
  readonly footer?: string;
  /** Printed above the command list in the help. */
  readonly heading?: string;
}

/** Imported only when invoked or listed, so that startup loads just one command. */
export type LazyCommand = () => Promise<{ readonly command: Command | CommandGroup }>;

export async function loadCommand(
  entry: Command | CommandGroup | LazyCommand | undefined,
): Promise<Command | CommandGroup | undefined> {
  return typeof entry === 'function' ? (await entry()).command : entry;
}

/**
 * Descends the command tree while the arguments name subcommands. @returns the entry and the remaining
 * arguments
 */
export async function resolveCommand(
  root: CommandGroup,
  words: readonly string[],
): Promise<{ readonly entry: Command | CommandGroup; readonly rest: readonly string[] }> {
  let entry: Command | CommandGroup = root;
  for (const [at, word] of words.entries()) {
    const next: Command | CommandGroup | undefined =
      entry.kind === 'group' && Object.hasOwn(entry.commands, word)
        ? await loadCommand(entry.commands[word])
        : undefined;
    if (next === undefined) return { entry, rest: words.slice(at) };
    entry = next;
  }
  return { entry, rest: [] };
}

/** Invalid arguments. The help is printed after the message. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** A flag declaration: its type, help text and value conversion. */
export interface Flag<T> extends Omit<FlagSpec, 'name'> {
  /** @param given undefined if the flag was omitted */
  readonly read: (given: FlagValue | undefined) => T;
}

/** Keyed by flag name. */
export type Flags = Readonly<Record<string, Flag<unknown>>>;

export const bool = (usage: string, fallback = false): Flag<boolean> => ({
  kind: 'bool',
  usage,
  read: (given = fallback) => given === true,
});
export const text = (usage: string, fallback = ''): Flag<string> => ({
  kind: 'string',
  usage,
  read: (given = fallback) => String(given),
});
export const int = (usage: string, fallback = 0): Flag<number> => ({
  kind: 'int',
  usage,
  read: (given = fallback) => Number(given),
});
export const uint = (usage: string): Flag<Uint64> => ({
  kind: 'uint',
  usage,
  read(given = 0) {
    const value = BigInt(String(given));
    return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
  },
});
/** A duration parsed to milliseconds. */
export const duration = (usage: string, fallback: string): Flag<number> => ({
  kind: 'duration',
  usage,
  read: (given = fallback) => parseDurationMs(String(given)),
});
/** A duration passed to the servers unchanged. */
export const durationText = (usage: string): Flag<string> => ({ ...text(usage), kind: 'duration' });
export const list = (usage: string): Flag<readonly string[]> => ({
  kind: 'strings',
  usage,
  read: (given) => (Array.isArray(given) ? given : []),
});
/** `key=value`, repeated. */
export const pairs = (usage: string): Flag<Readonly<Record<string, string>>> => ({
  kind: 'pairs',
  usage,
  read: (given) =>
    Object.fromEntries(
      (Array.isArray(given) ? given : []).map((pair) => {
        const equals = pair.indexOf('=');
        return [pair.slice(0, equals), pair.slice(equals + 1)];
      }),
    ),
});

/** One invocation of a command. */
export interface Call<F extends Flags> {
  readonly flags: { readonly [N in keyof F]: F[N] extends Flag<infer T> ? T : never };
  readonly isGiven: (flag: string) => boolean;
  /** Positional arguments. */
  readonly args: readonly string[];
  readonly io: CliIo;
}

export interface CommandSpec<F extends Flags, C> extends Pick<Command, 'synopsis' | 'usage'> {
  readonly flags?: F;
  /** Maximum number of positional arguments. */
  readonly maxArgs?: number;
  /** See `Command.run`. */
  run(call: C): Promise<Outcome> | Outcome;
}

export function command<F extends Flags = Record<never, never>>(spec: CommandSpec<F, Call<F>>): Command {
  return {
    kind: 'command',
    synopsis: spec.synopsis,
    usage: spec.usage,
    flags: flagSpecs(spec.flags),
    run: async (parsed, io) => spec.run(callOf(spec, parsed, io)),
  };
}

export function flagSpecs(flags: Flags = {}): FlagSpec[] {
  return Object.entries(flags).map(([name, { kind, usage }]) => ({ name, kind, usage }));
}

/** @throws Error when there are too many arguments */
export function callOf<F extends Flags>(
  { flags, maxArgs = Number.POSITIVE_INFINITY }: Pick<CommandSpec<F, never>, 'flags' | 'maxArgs'>,
  { values, rest }: ParsedFlags,
  io: CliIo,
): Call<F> {
  if (rest.length > maxArgs) throw new Error(`Too many arguments (expected ${maxArgs}, got ${rest.length})`);
  const read = Object.entries(flags ?? {}).map(([name, flag]) => [name, flag.read(values.get(name))]);
  return {
    flags: Object.fromEntries(read) as Call<F>['flags'],
    isGiven: (name) => values.has(name),
    args: rest,
    io,
  };
}

/** Escapes control characters other than line ends and tabs. It does so as JSON does, so that JSON keeps its meaning. */
export function printableLines(text: string): string {
  return text.replace(
    /(?![\n\t]|\r\n)\p{Cc}/gu,
    (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
