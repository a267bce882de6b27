/** Parses filter expressions: `ServiceTags contains eu and not (Meta.env == dev or ServicePort == 80)`. */

export type Operator =
  'Equal' | 'Not Equal' | 'Is Empty' | 'Is Not Empty' | 'In' | 'Not In' | 'Matches' | 'Not Matches';

export interface Match {
  readonly kind: 'match';
  readonly selector: readonly string[];
  readonly operator: Operator;
  /** '' for the emptiness operators. */
  readonly value: string;
}

export type Expression =
  | Match
  | { readonly kind: 'not'; readonly of: Expression }
  | { readonly kind: 'and' | 'or'; readonly left: Expression; readonly right: Expression };

/** `message` is Consul's: `1:6 (5): no match found, expected: …`. */
export class FilterSyntaxError extends Error {
  override readonly name = 'FilterSyntaxError';
}

/** Limits nested parentheses and `not`s to prevent a stack overflow. */
const MAX_NESTING = 200;

/** @throws FilterSyntaxError */
export function parseFilter(text: string): Expression {
  const parser = new Parser(text);
  parser.blank();
  const expression = parser.or(0);
  parser.blank();
  if (expression === undefined || !parser.atEnd()) throw parser.noMatch();
  return expression;
}

/** The operators that follow a selector, with their tokens. */
const OPERATORS: readonly (readonly [words: readonly string[], operator: Operator])[] = [
  [['=='], 'Equal'],
  [['!='], 'Not Equal'],
  [['contains'], 'In'],
  [['not', 'contains'], 'Not In'],
  [['matches'], 'Matches'],
  [['not', 'matches'], 'Not Matches'],
  [['is', 'empty', ''], 'Is Empty'],
  [['is', 'not', 'empty', ''], 'Is Not Empty'],
];

/**
 * A backtracking parser. Methods return undefined if their rule does not match. Syntax errors point at the
 * farthest position at which a match failed.
 */
class Parser {
  readonly #text: string;
  #at = 0;
  #farthest = 0;
  #expected = new Set<string>();

  constructor(text: string) {
    this.#text = text;
  }

  or(depth: number): Expression | undefined {
    return this.#chain('or', () => this.#chain('and', () => this.#not(depth)));
  }

  blank(): boolean {
    const found = this.#pattern(/[ \t\r\n]+/y);
    if (found === undefined) this.#missed('[ \\t\\r\\n]');
    return found !== undefined;
  }

  atEnd(): boolean {
    if (this.#at < this.#text.length) this.#missed('EOF');
    return this.#at >= this.#text.length;
  }

  noMatch(): FilterSyntaxError {
    const expected = [...this.#expected].sort();
    const last = expected.pop() ?? '';
    const list = expected.length === 0 ? last : `${expected.join(', ')} or ${last}`;
    return new FilterSyntaxError(`${this.#place(this.#farthest)}: no match found, expected: ${list}`);
  }

  /** Runs `parse` and restores the position if it fails. */
  #try<T>(parse: () => T | undefined): T | undefined {
    const from = this.#at;
    const found = parse();
    if (found === undefined) this.#at = from;
    return found;
  }

  /**
   * Parses operands joined by a keyword into a right-associative tree, iteratively so that long chains cannot
   * overflow the stack.
   */
  #chain(keyword: 'and' | 'or', operand: () => Expression | undefined): Expression | undefined {
    const operands: Expression[] = [];
    for (let next = operand(); next !== undefined;) {
      operands.push(next);
      next = this.#try(() => (this.#words(keyword) ? operand() : undefined));
    }
    return operands.length === 0
      ? undefined
      : operands.reduceRight((right, left) => ({ kind: keyword, left, right }));
  }

  #not(depth: number): Expression | undefined {
    if (depth > MAX_NESTING) throw this.#error(this.#at, 'expression', 'Nested too deeply');
    const of = this.#try(() => (this.#literal('not') && this.blank() ? this.#not(depth + 1) : undefined));
    return of === undefined ? this.#try(() => this.#group(depth)) : { kind: 'not', of };
  }

  #group(depth: number): Expression | undefined {
    if (!this.#literal('(')) return this.#try(() => this.#selectorFirst()) ?? this.#valueFirst();
    this.blank();
    const inner = this.or(depth + 1);
    if (inner === undefined) return undefined;
    this.blank();
    if (!this.#literal(')')) throw this.#error(this.#at, 'grouping', 'Unmatched parentheses');
    return inner;
  }

  #selectorFirst(): Match | undefined {
    const selector = this.#selector();
    if (selector === undefined) return undefined;
    for (const [words, operator] of OPERATORS) {
      const value = this.#try(() => {
        if (!this.#operator(words)) return undefined;
        return words[0] === 'is' ? '' : this.#value();
      });
      if (value !== undefined) return { kind: 'match', selector, operator, value };
    }
    return undefined;
  }

  #valueFirst(): Match | undefined {
    const value = this.#value();
    if (value === undefined) return undefined;
    const operator =
      this.#try(() => (this.#words('in') ? 'In' : undefined)) ??
      this.#try(() => (this.#words('not', 'in') ? 'Not In' : undefined));
    if (operator === undefined) return undefined;
    const selector = this.#selector();
    if (selector === undefined) throw this.#error(this.#at, 'match', 'Invalid selector');
    return { kind: 'match', selector, operator, value };
  }

  /** Whitespace is optional around symbolic operators and required around keywords. */
  #operator(words: readonly string[]): boolean {
    if (words[0] !== '==' && words[0] !== '!=') return this.#words(...words);
    this.blank();
    if (!this.#literal(words[0])) return false;
    this.blank();
    return true;
  }

  /** Matches keywords surrounded by whitespace. A final '' means that no trailing whitespace is required. */
  #words(...words: readonly string[]): boolean {
    for (const word of words) {
      if (word === '') return true;
      if (!this.blank() || !this.#literal(word)) return false;
    }
    return this.blank();
  }

  #value(): string | undefined {
    const from = this.#at;
    if (this.#selector() !== undefined) return this.#text.slice(from, this.#at);
    return this.#number() ?? this.#string();
  }

  #selector(): string[] | undefined {
    const path: string[] = [];
    for (let next = this.#identifier(); next !== undefined;) {
      path.push(next);
      next = this.#try(() => (this.#literal('.') ? this.#identifier() : undefined)) ?? this.#index();
    }
    return path.length === 0 ? undefined : path;
  }

  #index(): string | undefined {
    if (!this.#literal('[')) return undefined;
    this.blank();
    const key = this.#string();
    if (key === undefined) throw this.#error(this.#at, 'index', 'Invalid index');
    this.blank();
    if (!this.#literal(']')) throw this.#error(this.#at, 'index', 'Unclosed index expression');
    return key;
  }

  #identifier(): string | undefined {
    const found = this.#pattern(/[A-Za-z][A-Za-z0-9_]*/y);
    if (found === undefined) this.#missed('[a-zA-Z]');
    else this.#missed('[a-zA-Z0-9_]');
    return found;
  }

  #number(): string | undefined {
    const found = this.#pattern(/-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?/y);
    if (found === undefined) {
      this.#missed('"-"');
      // After a lone minus sign, report the missing digits.
      const sign = this.#text.charAt(this.#at) === '-' ? 1 : 0;
      this.#at += sign;
      this.#missed('"0"', '[1-9]');
      this.#at -= sign;
      return undefined;
    }
    const next = this.#text.charAt(this.#at);
    if (!' \t\r\n)'.includes(next)) throw this.#error(this.#at, 'number', 'Invalid number literal');
    return found;
  }

  #string(): string | undefined {
    const from = this.#at;
    const quote = this.#text.charAt(from);
    if (quote !== '"' && quote !== '`') {
      this.#missed('"\\""', '"`"');
      return undefined;
    }
    const end = this.#text.indexOf(quote, from + 1);
    if (end < 0) throw this.#error(this.#text.length, 'string', 'Unterminated string literal');
    this.#at = end + 1;
    const content = this.#text.slice(from + 1, end);
    const value = quote === '`' ? content.replaceAll('\r', '') : unescaped(content);
    if (value === undefined) throw this.#error(from, 'string', 'invalid syntax');
    return value;
  }

  #literal(text: string): boolean {
    if (this.#text.startsWith(text, this.#at)) {
      this.#at += text.length;
      return true;
    }
    this.#missed(JSON.stringify(text));
    return false;
  }

  #pattern(sticky: RegExp): string | undefined {
    sticky.lastIndex = this.#at;
    const found = sticky.exec(this.#text)?.[0];
    if (found !== undefined) this.#at += found.length;
    return found;
  }

  #missed(...expected: readonly string[]): void {
    if (this.#at < this.#farthest) return;
    if (this.#at > this.#farthest) {
      this.#farthest = this.#at;
      this.#expected = new Set();
    }
    for (const item of expected) this.#expected.add(item);
  }

  #error(at: number, rule: string, problem: string): FilterSyntaxError {
    return new FilterSyntaxError(`${this.#place(at)}: rule "${rule}": ${problem}`);
  }

  /** Line, column in characters, and in parentheses the offset in bytes. A line break is column 0 of the next line. */
  #place(at: number): string {
    const lines = this.#text.slice(0, at + 1).split('\n');
    const line = lines.at(-1) ?? '';
    const column = lines.length > 1 && this.#text.charAt(at) === '\n' ? 0 : [...line].length;
    const isPastEnd = at >= this.#text.length;
    const offset = new TextEncoder().encode(this.#text.slice(0, at)).length;
    return `${lines.length}:${column + (isPastEnd ? 1 : 0)} (${offset})`;
  }
}

const ESCAPES = /\\(?:([abfnrtv\\])|x([0-9a-fA-F]{2})|([0-3][0-7]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8}))?/g;
const SIMPLE = new Map([...'abfnrtv\\'].map((letter, i) => [letter, '\x07\b\f\n\r\t\v\\'.charAt(i)]));

/** Unescapes the content of a Go string literal. Returns undefined if it is invalid. */
function unescaped(content: string): string | undefined {
  let isValid = !content.includes('\n');
  const value = content.replace(ESCAPES, (_, simple, hex, octal, short, long) => {
    const code = octal === undefined ? Number.parseInt(hex ?? short ?? long, 16) : Number.parseInt(octal, 8);
    if (simple !== undefined) return SIMPLE.get(simple) ?? '';
    if (code <= 0x10ffff && (code < 0xd800 || code > 0xdfff)) return String.fromCodePoint(code);
    isValid = false;
    return '';
  });
  return isValid ? value : undefined;
}
