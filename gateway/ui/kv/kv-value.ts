/** Lossless conversion of KV values between bytes, text and base64. */

/**
 * The editing format of a value. `json` is shown indented and stored minified. `crlf` is text with Windows
 * line endings, which a text area would normalize.
 */
export type ValueFormat = 'json' | 'text' | 'crlf' | 'base64';

const CHUNK_BYTES = 8192;
const BYTES_PER_ROW = 16;
const strictText = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** @throws Error with a user-facing message if the text is not valid base64 */
export function bytesFromBase64(text: string): Uint8Array<ArrayBuffer> {
  const compact = text.replace(/\s+/g, '');
  try {
    return Uint8Array.from(atob(compact), (character) => character.charCodeAt(0));
  } catch (error) {
    throw new Error('This is not valid base64.', { cause: error });
  }
}

export function base64FromBytes(bytes: Uint8Array): string {
  let characters = '';
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
    characters += String.fromCharCode(...bytes.subarray(at, at + CHUNK_BYTES));
  return btoa(characters);
}

/**
 * Decodes a value for editing, or returns undefined if it would not round-trip in this format. Text must be
 * valid UTF-8 without control characters other than tab and line feed, because a text area does not preserve
 * them.
 */
export function formFromBytes(form: ValueFormat, bytes: Uint8Array): string | undefined {
  if (form === 'base64') return base64FromBytes(bytes);
  try {
    const decoded = strictText.decode(bytes);
    if (form === 'json') return isOneLineJson(decoded) ? indented(decoded) : undefined;
    if (form === 'crlf' && (!decoded.includes('\r') || /\r(?!\n)|(?<!\r)\n/.test(decoded))) return undefined;
    const text = form === 'crlf' ? decoded.replaceAll('\r\n', '\n') : decoded;
    // biome-ignore lint/suspicious/noControlCharactersInRegex: matches control characters on purpose
    return /[\x00-\x08\x0b-\x1f\x7f]/.test(text) ? undefined : text;
  } catch {
    // Not UTF-8.
    return undefined;
  }
}

/** @throws Error with a user-facing message if the text is invalid in this format */
export function bytesFromForm(form: ValueFormat, text: string): Uint8Array<ArrayBuffer> {
  if (form === 'base64') return bytesFromBase64(text);
  if (form === 'json') {
    const problem = jsonProblem(text);
    if (problem !== undefined) throw new Error(`Invalid JSON: ${problem}`);
    return new TextEncoder().encode(minify(text));
  }
  return new TextEncoder().encode(form === 'crlf' ? text.replaceAll('\n', '\r\n') : text);
}

/** Returns the browser's JSON syntax error message, or undefined for valid JSON. */
export function jsonProblem(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/**
 * Only JSON between these lengths is indented: shorter values are readable already, and longer ones are too
 * large to read.
 */
const [SHORT_JSON, LONG_JSON] = [60, 100_000];
/** Caps the indentation, so that deeply nested JSON cannot exhaust memory with spaces. */
const MAX_INDENT_LEVELS = 20;

function isOneLineJson(text: string): boolean {
  return (
    text.length > SHORT_JSON &&
    text.length < LONG_JSON &&
    /^[{[]/.test(text) &&
    jsonProblem(text) === undefined &&
    minify(text) === text
  );
}

/** Minifies JSON without parsing it, which would round large numbers. */
function minify(json: string): string {
  return json.replace(/("(?:[^"\\]|\\.)*")|\s+/g, '$1');
}

/** @param json minified JSON */
function indented(json: string): string {
  let depth = 0;
  const lineStart = () => `\n${'  '.repeat(Math.min(depth, MAX_INDENT_LEVELS))}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]/g, (token) => {
    if (token === ':') return ': ';
    if (token === ',') return token + lineStart();
    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
    else return token;
    return token === '{' || token === '[' ? token + lineStart() : lineStart() + token;
  });
}

/** Formats up to `limit` bytes as a hex dump with 16 bytes per row. */
export function hexDump(bytes: Uint8Array, limit: number): string {
  const rows: string[] = [];
  const shown = bytes.subarray(0, limit);
  for (let at = 0; at < shown.length; at += BYTES_PER_ROW) {
    const row = [...shown.subarray(at, at + BYTES_PER_ROW)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const printable = row.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.'));
    rows.push(
      `${at.toString(16).padStart(6, '0')}  ${hex.padEnd(BYTES_PER_ROW * 3 - 1)}  ${printable.join('')}`,
    );
  }
  return rows.join('\n');
}

/**
 * Validates flags. They are 64-bit integers and stay strings, because a JavaScript number would round them.
 */
export function flagsProblem(text: string): string | undefined {
  const isValid = /^\d{1,20}$/.test(text) && BigInt(text) <= 0xffff_ffff_ffff_ffffn;
  return isValid ? undefined : 'Flags must be an integer from 0 to 18446744073709551615.';
}

/**
 * Extracts the flags of the first entry in a KV response without rounding. Quotes inside JSON strings are
 * always escaped, so only a real property can match.
 */
export function exactFlags(json: string): string {
  return /[{,]\s*"Flags"\s*:\s*(\d+)/.exec(json)?.[1] ?? '0';
}
