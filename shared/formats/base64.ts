/** Validates standard base64 as Go does: padding is required and line breaks are ignored. */

/** @returns the offset of the first invalid byte, or undefined if the text is valid */
export function badBase64At(text: string): number | undefined {
  // Fast path for complete groups without line breaks.
  const isPlain = text.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(text);
  return isPlain ? undefined : firstBadByte(text);
}

/** All characters before the first invalid one are ASCII, so the character offset equals the byte offset. */
function firstBadByte(text: string): number | undefined {
  let at = 0;
  const skipLineBreaks = () => {
    while (text[at] === '\n' || text[at] === '\r') at++;
  };
  for (;;) {
    for (let inGroup = 0; inGroup < 4; inGroup++) {
      skipLineBreaks();
      const character = text[at];
      if (character === undefined) return inGroup === 0 ? undefined : at - inGroup;
      at++;
      if (/^[A-Za-z0-9+/]$/.test(character)) continue;
      if (character !== '=' || inGroup < 2) return at - 1;
      if (inGroup === 2) {
        skipLineBreaks();
        if (text[at] === undefined) return text.length;
        // Go reports the last consumed byte here, not the offending one.
        if (text[at] !== '=') return at - 1;
        at++;
      }
      skipLineBreaks();
      return at < text.length ? at : undefined;
    }
  }
}
