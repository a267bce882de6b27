/** The texts that `-h` prints: usage, subcommands, and flags wrapped to the width of a terminal. */

import type { FlagSpec } from '../config/flags.ts';
import { type Command, type CommandGroup, loadCommand } from './command.ts';

const LINE_WIDTH = 80;
const FLAG_INDENT = '     ';
/** In a flag's description, these words name its value. Other backquoted text is code. */
const VALUE_NAME = /`(address|name|key:value)`/;

export async function helpOf(entry: Command | CommandGroup): Promise<string> {
  if (entry.kind === 'group') {
    const { footer, heading = 'Subcommands:\n' } = entry;
    const list = `${named(entry.usage)}\n\n${heading}\n${await commandList(entry)}\n`;
    return footer === undefined ? list : `${list}\n${footer}\n`;
  }
  const clientFlags = entry.clientFlags ?? [];
  const ownFlags = entry.flags.filter((flag) => !clientFlags.includes(flag));
  return `${named(entry.usage)}\n${section('HTTP API Options', clientFlags)}${section('Command Options', ownFlags)}`;
}

const OWN_NAME = /(?:^|[/\\])proconsul[^/\\]*$/;

/** Scripts match `Usage: consul`, so the line says `proconsul` only when invoked under that name. */
function named(usage: string): string {
  return OWN_NAME.test(process.argv[1] ?? '') ? usage : usage.replace(/^Usage: proconsul/, 'Usage: consul');
}

/** Formats the flags in name order, for the help and for flag errors. */
export function flagList(flags: readonly FlagSpec[]): string {
  return flags
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ kind, name, usage }) => {
      const named = VALUE_NAME.exec(usage)?.[1] ?? (kind === 'strings' || kind === 'pairs' ? 'value' : kind);
      return `  -${name}${kind === 'bool' ? '' : `=<${named}>`}\n${wrapped(usage.replaceAll('`', ''))}\n`;
    })
    .join('\n');
}

function section(title: string, flags: readonly FlagSpec[]): string {
  return flags.length === 0 ? '' : `\n${title}\n\n${flagList(flags)}`;
}

async function commandList({ commands }: CommandGroup): Promise<string> {
  const names = Object.keys(commands).sort();
  const width = Math.max(...names.map((name) => name.length));
  const lines = names.map(
    async (name) => `    ${name.padEnd(width)}    ${(await loadCommand(commands[name]))?.synopsis}`,
  );
  return (await Promise.all(lines)).join('\n');
}

/** Wraps at spaces. An overlong word gets its own line. */
function wrapped(text: string): string {
  const lines: string[] = [];
  let line = '';
  for (const word of text.split(' ')) {
    if (line !== '' && FLAG_INDENT.length + line.length + 1 + word.length > LINE_WIDTH) {
      lines.push(line);
      line = word;
    } else {
      line = line === '' ? word : `${line} ${word}`;
    }
  }
  return [...lines, line].map((text) => FLAG_INDENT + text).join('\n');
}
