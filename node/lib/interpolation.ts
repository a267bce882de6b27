/** Parses the `${…}` interpolation syntax of prepared queries and binding rules. */

/** Literal text, or the expression between `${` and `}`. */
export type Piece = string | { readonly code: string };

/**
 * Splits a template into literals and expressions. `$${` escapes `${`.
 *
 * @throws Error if a closing brace is missing
 */
export function splitTemplate(text: string): readonly Piece[] {
  const pieces: Piece[] = [];
  let at = 0;
  for (;;) {
    const open = text.indexOf('${', at);
    if (open < 0) return [...pieces, text.slice(at)];
    if (open > at && text[open - 1] === '$') {
      pieces.push(text.slice(at, open - 1), '${');
      at = open + 2;
      continue;
    }
    const close = text.indexOf('}', open);
    if (close < 0) throw new Error('expected closing brace');
    pieces.push(text.slice(at, open), { code: text.slice(open + 2, close).trim() });
    at = close + 1;
  }
}
