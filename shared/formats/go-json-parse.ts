/** Parses JSON and reports syntax errors with the messages of Go's scanner. */

/** A JSON syntax error with Go's message. */
export class GoJsonError extends Error {
  override readonly name = 'GoJsonError';
  /** The character offset of the error. */
  readonly offset: number;

  constructor(message: string, offset = 0) {
    super(message);
    this.offset = offset;
  }
}

/**
 * A number's source text, preserved because a double may lose information. The target field decides how to
 * convert it.
 */
export class JsonNumber {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export type JsonNode =
  null | boolean | string | number | JsonNumber | JsonNode[] | { readonly [key: string]: JsonNode };

/** Far deeper than any real definition, and far below the stack limit. */
export const MAX_DEPTH = 500;

/**
 * Detects numbers other than integers of up to 15 digits. A false positive inside a string only costs time.
 */
const MAY_BE_INEXACT = /[:,[]\s*-?\d+(?:[.eE]|\d{15})|^\s*-?\d/;

/** Bounds the slow path, which takes about a microsecond per value. Real definitions are far smaller. */
const MAX_VALUES = 50_000;

/**
 * Parses the first JSON value and ignores the rest.
 *
 * @throws GoJsonError `EOF` for a blank body, `unexpected EOF` for a truncated one, `invalid character …`
 * otherwise
 */
export function parseFirstJson(body: Uint8Array): JsonNode {
  let text = Buffer.from(body.buffer, body.byteOffset, body.byteLength).toString('utf8');
  let value: JsonNode;
  try {
    value = JSON.parse(text);
  } catch {
    text = text.slice(0, new Scanner(text).endOfFirst());
    value = JSON.parse(text);
  }
  if (!MAY_BE_INEXACT.test(text)) return value;
  if (hasMoreThan(MAX_VALUES, ',', text)) throw new GoJsonError(`more than ${MAX_VALUES} values`);
  // Use a reviver only on validated JSON: with one, a syntax error corrupts the heap in V8 14.6 (see
  // `go-json-parse.test.ts`).
  return JSON.parse(text, numberAsWritten);
}

function hasMoreThan(limit: number, part: string, text: string): boolean {
  let count = 0;
  for (let at = text.indexOf(part); at !== -1; at = text.indexOf(part, at + 1))
    if (++count > limit) return true;
  return false;
}

/**
 * Parses a complete JSON text. Numbers become doubles.
 *
 * @throws GoJsonError `unexpected end of JSON input`, `invalid character '}' looking for beginning of object
 * key string`, …
 */
export function parseJsonText(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    new Scanner(text).whole();
    throw new GoJsonError('invalid JSON');
  }
}

function numberAsWritten(_key: string, value: unknown, context?: { readonly source?: string }): unknown {
  return typeof value === 'number' ? new JsonNumber(context?.source ?? String(value)) : value;
}

const BLANKS = ' \n\r\t';
const LITERALS: Readonly<Record<string, string>> = { t: 'true', f: 'false', n: 'null' };

class Scanner {
  readonly #text: string;
  #at = 0;
  #depth = 0;

  constructor(text: string) {
    this.#text = text;
  }

  /** @throws GoJsonError */
  endOfFirst(): number {
    this.#skipBlanks();
    if (this.#at >= this.#text.length) throw new GoJsonError('EOF', this.#at);
    this.#value();
    return this.#at;
  }

  /** @throws GoJsonError */
  whole(): void {
    try {
      this.endOfFirst();
      this.#skipBlanks();
      if (this.#at < this.#text.length) throw this.#unexpected('after top-level value');
    } catch (error) {
      // Go words this error differently for a complete text than for a stream.
      if (!(error instanceof GoJsonError) || !error.message.endsWith('EOF')) throw error;
      throw new GoJsonError('unexpected end of JSON input', this.#at);
    }
  }

  #value(): void {
    this.#skipBlanks();
    const c = this.#text[this.#at] ?? '';
    if (c === '{' || c === '[') this.#nested(c === '{');
    else if (c === '"') this.#string();
    else if (/[-\d]/.test(c)) this.#number();
    else this.#literal(LITERALS[c]);
  }

  #nested(isObject: boolean): void {
    if (++this.#depth > MAX_DEPTH) throw new GoJsonError('exceeded max depth', this.#at);
    this.#at++;
    const close = isObject ? '}' : ']';
    if (!this.#take(close)) {
      do {
        if (isObject) this.#key();
        this.#value();
      } while (this.#take(','));
      if (!this.#take(close))
        throw this.#unexpected(isObject ? 'after object key:value pair' : 'after array element');
    }
    this.#depth--;
  }

  #key(): void {
    this.#skipBlanks();
    if (this.#text[this.#at] !== '"') throw this.#unexpected('looking for beginning of object key string');
    this.#string();
    if (!this.#take(':')) throw this.#unexpected('after object key');
  }

  #literal(word: string | undefined): void {
    if (word === undefined) throw this.#unexpected('looking for beginning of value');
    for (const c of word) {
      if (this.#text[this.#at] !== c) throw this.#unexpected(`in literal ${word} (expecting '${c}')`);
      this.#at++;
    }
  }

  #number(): void {
    this.#skip(/-?/y);
    if (!this.#skip(/0|[1-9]\d*/y)) throw this.#unexpected('in numeric literal');
    if (this.#skip(/\./y) && !this.#skip(/\d+/y))
      throw this.#unexpected('after decimal point in numeric literal');
    if (this.#skip(/[eE][-+]?/y) && !this.#skip(/\d+/y))
      throw this.#unexpected('in exponent of numeric literal');
  }

  #string(): void {
    this.#at++;
    for (;;) {
      // biome-ignore lint/suspicious/noControlCharactersInRegex: exactly these must be escaped
      this.#skip(/[^"\\\x00-\x1f]*/y);
      if (this.#skip(/"/y)) return;
      if (!this.#skip(/\\/y)) throw this.#unexpected('in string literal');
      if (this.#skip(/u/y)) {
        for (let i = 0; i < 4; i++)
          if (!this.#skip(/[\da-fA-F]/y)) throw this.#unexpected('in \\u hexadecimal character escape');
      } else if (!this.#skip(/["\\/bfnrt]/y)) {
        throw this.#unexpected('in string escape code');
      }
    }
  }

  /** This runs before every token, where a regular expression would dominate the scan time. */
  #skipBlanks(): void {
    while (BLANKS.includes(this.#text[this.#at] ?? '-')) this.#at++;
  }

  /** Skips whitespace and consumes `c` if it is next. */
  #take(c: string): boolean {
    this.#skipBlanks();
    if (this.#text[this.#at] !== c) return false;
    this.#at++;
    return true;
  }

  /** @returns whether any characters were consumed */
  #skip(pattern: RegExp): boolean {
    const before = this.#at;
    pattern.lastIndex = before;
    if (pattern.test(this.#text)) this.#at = pattern.lastIndex;
    return this.#at > before;
  }

  #unexpected(where: string): GoJsonError {
    const code = this.#text.codePointAt(this.#at);
    if (code === undefined) return new GoJsonError('unexpected EOF', this.#at);
    return new GoJsonError(`invalid character ${quoteCharacter(code)} ${where}`, this.#at);
  }
}

const NAMED_CONTROLS: Readonly<Record<number, string>> = {
  7: '\\a',
  8: '\\b',
  9: '\\t',
  10: '\\n',
  11: '\\v',
  12: '\\f',
  13: '\\r',
  39: "\\'",
  92: '\\\\',
};

/** For a non-ASCII character, Go reports the first byte, decoded as Latin-1. */
function quoteCharacter(codePoint: number): string {
  const named = NAMED_CONTROLS[codePoint];
  if (named !== undefined) return `'${named}'`;
  if (codePoint < 0x20 || codePoint === 0x7f) return `'\\x${codePoint.toString(16).padStart(2, '0')}'`;
  const first = Buffer.from(String.fromCodePoint(codePoint), 'utf8')[0] ?? codePoint;
  return `'${String.fromCharCode(first)}'`;
}
