/** Parses JSON, returning integers beyond 2^53 as bigints instead of rounding them. */

/** @throws SyntaxError as `JSON.parse` */
export function parseUint64Json(text: string): unknown {
  // A reviver makes parsing ten times slower.
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(
    text,
    function keepDigits(_key: string, value: unknown, context?: { source?: string }): unknown {
      const source = context?.source;
      const isLossy = typeof value === 'number' && !Number.isSafeInteger(value) && source !== undefined;
      return isLossy && /^-?\d+$/.test(source) ? BigInt(source) : value;
    },
  );
}
