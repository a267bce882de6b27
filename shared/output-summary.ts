/** Shortens a check's output for lists. */

const LONGEST_LINE = 200;

/** The first line that is not blank, at most 200 characters. */
export function outputSummary(output: string): string {
  return (
    output
      .slice(0, 4 * LONGEST_LINE)
      .trimStart()
      .split('\n', 1)[0]
      ?.slice(0, LONGEST_LINE) ?? ''
  );
}
