/** Measures several programs in alternating rounds, and prints medians, ranges and ratios. */

import { median } from './workloads.ts';

/** One round's figures by name. */
export type Sample = Readonly<Record<string, number>>;

/** Reverses the order in every other round, so that a drift in the machine's speed favours no program. */
export async function alternate<T>(
  programs: ReadonlyMap<string, T>,
  rounds: number,
  measure: (program: T) => Promise<Sample>,
): Promise<Map<string, Sample[]>> {
  const results = new Map([...programs.keys()].map((name): [string, Sample[]] => [name, []]));
  for (let round = 0; round < rounds; round++)
    for (const [name, program] of round % 2 === 0 ? programs : [...programs].reverse())
      results.get(name)?.push(await measure(program));
  return results;
}

/** Ratios are those of the first program to each other one, within a round. */
export function printRounds(title: string, results: ReadonlyMap<string, readonly Sample[]>): void {
  const [own = []] = results.values();
  console.log(`\n${title}: median (range) of ${own.length} rounds`);
  for (const figure of Object.keys(own[0] ?? {})) {
    console.log(figure);
    for (const [name, samples] of results) {
      const values = samples.map((sample) => sample[figure] ?? Number.NaN);
      const ratios = values.map((value, round) => (own[round]?.[figure] ?? Number.NaN) / value);
      const ratio = samples === own ? '' : `ratio ${spread(ratios)}`;
      console.log(`  ${name.padEnd(24)}${spread(values).padEnd(28)}${ratio}`.trimEnd());
    }
  }
}

function spread(values: readonly number[]): string {
  const format = (value: number) => (value >= 100 ? value.toFixed(0) : value.toPrecision(3));
  return `${format(median(values))} (${format(Math.min(...values))}–${format(Math.max(...values))})`;
}
