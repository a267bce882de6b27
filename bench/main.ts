/** The entry point of all benchmarks, `npm run bench`. It builds the product, and runs one of them. */

import { execSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { whenInterrupted } from '../launch/process.ts';
import { BENCHMARKS, type Benchmark } from './benchmarks.ts';

const given = process.argv.slice(2);
const isNamed = given[0] !== undefined && !given[0].startsWith('-');
const [name, ...args] = isNamed ? given : ['load', ...given];
const benchmark = BENCHMARKS.find((each) => each.name === name);

if (benchmark === undefined) {
  console.error(`Unknown benchmark '${name}'\n\n${overview()}`);
  process.exitCode = 1;
} else if (args.includes('--help') || args.includes('-h'))
  console.log(isNamed ? helpOf(benchmark) : `${overview()}\n\n${helpOf(benchmark)}`);
else process.exitCode = await run(benchmark);

function overview(): string {
  return [
    'Usage: npm run bench -- [NAME] [options]',
    '',
    'The default is load. `npm run bench -- NAME --help` describes one. Durations are approximate, for the default',
    'options on two cores. Use an otherwise idle machine.',
    '',
    ...BENCHMARKS.map(
      ({ minutes, name, needs, summary }) =>
        `  ${name.padEnd(18)}${`${minutes} min`.padStart(6)}  ${summary}${needs ? `. Needs ${needs}` : ''}`,
    ),
  ].join('\n');
}

/** A program's first comment is its help. A line `With --FLAG:` begins that of its second benchmark. */
function helpOf({ file, flags, minutes, name, needs }: Benchmark): string {
  const [comment = ''] = readFileSync(join(import.meta.dirname, file), 'utf8').split('\n */', 1);
  const [first = '', second = ''] = comment.replace(/^(\/\*\*| \* ?)/gm, '').split(/^With --\S+:$/m);
  const text = (flags === undefined ? first : second).trim();
  return `${name}: about ${minutes} min${needs ? `; needs ${needs}` : ''}\n\n${text}`;
}

/** @returns the exit status */
async function run({
  file,
  flags = [],
  isFromSource,
  launcher = [process.execPath],
}: Benchmark): Promise<number> {
  if (!isFromSource) {
    console.error('Building…');
    execSync('npm run --silent build', { stdio: 'inherit' });
  }
  const [program, ...before] = launcher;
  const child = spawn(program, [...before, join(import.meta.dirname, file), ...flags, ...args], {
    stdio: 'inherit',
  });
  // A benchmark stops its processes and removes its data before it exits.
  whenInterrupted(() => child.kill('SIGINT'));
  const [status] = await once(child, 'exit');
  return status ?? 1;
}
