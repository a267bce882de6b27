/** Quotes text as one word of a suggested shell command. */
export function shellWord(text: string): string {
  return /^[\p{L}\p{N}_.:=/-]+$/u.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
