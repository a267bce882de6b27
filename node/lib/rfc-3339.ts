/** Parses timestamps in requests. */

const RFC_3339 = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/i;

/** @returns Unix milliseconds, or undefined if the text is malformed or the date does not exist */
export function parseRfc3339(text: string): number | undefined {
  const date = RFC_3339.exec(text)?.[1];
  const timeMs = Date.parse(text);
  if (date === undefined || Number.isNaN(timeMs)) return undefined;
  // `Date` turns 30 February into a day in March.
  return new Date(date).toJSON()?.startsWith(date) ? timeMs : undefined;
}
