/** Parses JSON, returning integers beyond 2^53 as bigints instead of rounding them. */

/** @throws SyntaxError as `JSON.parse` */
export function parseUint64Json(text: string): unknown {
  return JSON.parse(
    text,
    function keepDigits(_key: string, value: unknown, context?: { source?: string }): unknown {
      const source = context?.source;
      const isLossy = typeof value === 'number' && !Number.isSafeInteger(value) && source !== undefined;
      return isLossy && /^-?\d+$/.test(source) ? BigInt(source) : value;
    },
  );
}
