/** Evaluates `?filter` expressions on lists of objects. */

import { type Clock, realEnv } from '../../../shared/env.ts';
import { type ConsulError, refused } from '../../../shared/errors.ts';
import { isEmptyJson } from '../../../shared/formats/json.ts';
import { parseBool } from '../../../shared/formats/parse-bool.ts';
import { isList, isMap, isStruct, type Schema, text } from '../../../shared/model/schema.ts';
import { withinDeadline } from '../deadline.ts';
import type { Sliceable } from '../lazy-list.ts';
import type { Steps } from '../steps.ts';
import { type Expression, FilterSyntaxError, type Match, type Operator, parseFilter } from './parser.ts';
import { compilePattern, type Pattern, PatternError, tooLarge } from './pattern.ts';

type Predicate = (value: unknown) => boolean;

/** What the comparisons of one expression share. */
interface Evaluation {
  /** The patterns by their source. They are compiled last, when the rest of the expression is known to be valid. */
  readonly patterns: Map<string, Pattern | undefined>;
  /** The characters and list items that the current item has had searched, patterns aside. */
  work: number;
}
type MatchIn = Match & { readonly evaluation: Evaluation };

const PREFIX = 'Failed to create boolean expression evaluator: ';
/** Fields that expressions cannot select. */
const HIDDEN: readonly string[] = ['Config', 'Definition', 'CreateIndex', 'ModifyIndex'];

/** The evaluation time limit. Legitimate filters stay far below it, even on the largest catalogs. */
const TIME_LIMIT_MS = 5000;
/** Twice what a URL holds by default. RPCs and binding rules could carry megabytes. */
const MAX_EXPRESSION_LENGTH = 128 * 1024;
/** Limits on a filter's patterns together. */
const MAX_PATTERNS = { count: 500, instructions: 50_000 };
/** A few milliseconds at worst. */
const WORK_PER_STEP = 200_000;
const MAX_ITEM_WORK = 16_000_000;
/** The work of building or visiting an item, and of one comparison. */
const [ITEM_WORK, TEST_WORK] = [200, 4];
/** The work of patterns is unknown, so their steps end by the clock. */
const PATTERN_STEP_MS = 5;
/** A batch with patterns is larger, because it pays for a deadline. */
const BATCH_ITEMS = { plain: 64, withPatterns: 512 };

/** A compiled expression. Throws ConsulError if one item takes too long. */
export interface Filter extends Predicate {
  readonly hasPatterns: boolean;
  /** Tests the items from `results.length` on, for at most one step, and appends to `results`. @returns the work */
  advance(items: readonly unknown[], results: boolean[]): number;
}

/**
 * Returns the matching items in order. An empty expression returns the list itself.
 *
 * @throws ConsulError like `compileFilter` and `matchingItems`
 */
export function* filterInSteps<T, List extends Sliceable<T>>(
  schema: Schema<T>,
  expression: string,
  items: List,
): Steps<List | T[]> {
  return expression === '' ? items : yield* matchingItems(compileFilter(schema, expression), items);
}

/**
 * @param shown returns what the expression tests, so that this need not be kept
 * @param clock defaults to the real clock, because the limit bounds actual CPU time
 * @throws ConsulError if evaluation exceeds the time limit, which a crafted regular expression can cause
 */
export function* matchingItems<T>(
  filter: Filter,
  items: Sliceable<T>,
  shown: (item: T) => unknown = (item) => item,
  { monotonicMs }: Pick<Clock, 'monotonicMs'> = realEnv.clock,
): Steps<T[]> {
  // Compiling and matching each have a deadline. One pause would end in the turn that compiled, so the loop adds a second.
  if (filter.hasPatterns) yield;
  const matching: T[] = [];
  let [leftMs, stepStartMs, work] = [TIME_LIMIT_MS, monotonicMs(), 0];
  const size = filter.hasPatterns ? BATCH_ITEMS.withPatterns : BATCH_ITEMS.plain;
  for (let at = 0; at < items.length; at += size) {
    const batch = items.slice(at, at + size);
    const [tested, results]: [unknown[], boolean[]] = [batch.map((item) => shown(item)), []];
    while (results.length < batch.length) {
      if (work >= WORK_PER_STEP || filter.hasPatterns) {
        leftMs -= monotonicMs() - stepStartMs;
        if (leftMs < 0) throw tooSlow();
        yield;
        [stepStartMs, work] = [monotonicMs(), 0];
      }
      work += filter.advance(tested, results);
    }
    matching.push(...batch.filter((_, i) => results[i]));
  }
  return matching;
}

function tooSlow(): ConsulError {
  return refused('the filter takes too long: simplify its regular expressions');
}

/**
 * Compiles an expression to a predicate. An empty expression matches everything.
 *
 * @param selectorPrefix the prefix of invalid-selector errors
 * @throws ConsulError with Consul's message if the expression is malformed or invalid for the schema
 */
export function compileFilter(schema: Schema, expression: string, selectorPrefix = PREFIX): Filter {
  const evaluation: Evaluation = { patterns: new Map(), work: 0 };
  if (expression === '') return filterOf(() => true, evaluation);
  try {
    if (expression.length > MAX_EXPRESSION_LENGTH)
      throw new InvalidExpression('the expression is longer than 128 KiB');
    const predicate = compiled(parseFilter(expression), schema, evaluation);
    if (evaluation.patterns.size > 0) compilePatterns(evaluation.patterns);
    return filterOf(predicate, evaluation);
  } catch (thrown) {
    if (!(thrown instanceof FilterSyntaxError || thrown instanceof InvalidExpression)) throw thrown;
    throw refused((thrown.message.startsWith('Selector ') ? selectorPrefix : PREFIX) + thrown.message);
  }
}

/** The expression is well-formed but invalid for the schema. */
class InvalidExpression extends Error {
  override readonly name = 'UnfitExpression';
}

function filterOf(predicate: Predicate, evaluation: Evaluation): Filter {
  const hasPatterns = evaluation.patterns.size > 0;
  const step = (items: readonly unknown[], results: boolean[]): number => {
    const endMs = realEnv.clock.monotonicMs() + PATTERN_STEP_MS;
    let work = 0;
    while (results.length < items.length && work < WORK_PER_STEP) {
      evaluation.work = 0;
      results.push(predicate(items[results.length]));
      work += ITEM_WORK + evaluation.work;
      if (hasPatterns && realEnv.clock.monotonicMs() > endMs) break;
    }
    return work;
  };
  const advance: Filter['advance'] = hasPatterns
    ? (items, results) => withinDeadline(() => step(items, results), tooSlow)
    : step;
  const matches = (item: unknown): boolean => {
    const results: boolean[] = [];
    advance([item], results);
    return results[0] === true;
  };
  return Object.assign(matches, { hasPatterns, advance });
}

/** An attempt that follows an interruption goes on with the pattern that it had reached. */
function compilePatterns(patterns: Evaluation['patterns']): void {
  if (patterns.size > MAX_PATTERNS.count)
    throw new InvalidExpression(`more than ${MAX_PATTERNS.count} regular expressions: join some with "|"`);
  let current = '';
  const compileRest = (): void => {
    let instructions = 0;
    for (const [source, known] of patterns) {
      current = source;
      const pattern = known ?? compilePattern(source);
      patterns.set(source, pattern);
      instructions += pattern.instructions;
      if (instructions > MAX_PATTERNS.instructions) throw tooLargeTogether();
    }
  };
  const tooLargeTogether = () => new InvalidExpression('the regular expressions are too large together');
  try {
    withinDeadline(compileRest, () => (patterns.size === 1 ? tooLarge(current) : tooLargeTogether()));
  } catch (thrown) {
    if (!(thrown instanceof PatternError)) throw thrown;
    throw new InvalidExpression(
      `Failed to compile regular expression ${JSON.stringify(current)}: ${thrown.message}`,
    );
  }
}

function compiled(expression: Expression, schema: Schema, evaluation: Evaluation): Predicate {
  if (expression.kind === 'match') return testAt(schema, expression.selector, { ...expression, evaluation });
  if (expression.kind === 'not') {
    const of = compiled(expression.of, schema, evaluation);
    return (item) => !of(item);
  }
  // Chains are right-associative and can be long, so iterate instead of recursing.
  const operands: Predicate[] = [];
  let rest: Expression = expression;
  while (rest.kind === expression.kind && 'left' in rest) {
    operands.push(compiled(rest.left, schema, evaluation));
    rest = rest.right;
  }
  operands.push(compiled(rest, schema, evaluation));
  return expression.kind === 'and'
    ? (item) => operands.every((predicate) => predicate(item))
    : (item) => operands.some((predicate) => predicate(item));
}

/**
 * Compiles the remainder of a selector. A missing field has its zero value, a missing map key has a fixed
 * result per operator, and an object list matches if any element does.
 */
function testAt(schema: Schema, [part, ...rest]: readonly string[], match: MatchIn): Predicate {
  if (part === undefined) return testOf(schema, match);
  if (isList(schema) && isStruct(schema.of)) {
    const predicate = testAt(schema.of, [part, ...rest], match);
    return (items) => Array.isArray(items) && items.some(predicate);
  }
  if (isMap(schema)) {
    const predicate = testAt(schema.of, rest, match);
    const withoutKey = !['Equal', 'In', 'Is Not Empty'].includes(match.operator);
    return (map) => {
      const found = memberOf(map, part);
      return found === undefined ? withoutKey : predicate(found);
    };
  }
  const fields = isStruct(schema) && !HIDDEN.includes(part) ? schema.fields : {};
  const absent = schema.notes.alwaysEmpty?.includes(part) ? text() : undefined;
  const field = Object.hasOwn(fields, part) ? fields[part] : absent;
  if (field === undefined) {
    const known = match.selector.slice(0, match.selector.length - rest.length);
    throw new InvalidExpression(`Selector "${known.join('.')}" is not valid`);
  }
  const predicate = testAt(field, rest, match);
  return (object) => predicate(memberOf(object, part));
}

const SIZED: readonly Operator[] = ['Is Empty', 'Is Not Empty'];
/** The supported operators and the zero value of each type. */
const KINDS: Readonly<Record<string, readonly [operators: readonly Operator[], zero?: unknown]>> = {
  text: [['Equal', 'Not Equal', 'In', 'Not In', 'Matches', 'Not Matches'], ''],
  bool: [['Equal', 'Not Equal'], false],
  int: [['Equal', 'Not Equal'], 0],
  list: [['In', 'Not In', ...SIZED]],
  map: [['In', 'Not In', ...SIZED]],
  objects: [SIZED],
};

function testOf(schema: Schema, { evaluation, operator, selector, value }: MatchIn): Predicate {
  const name = selector.join('.');
  const [operators, zero] = KINDS[isList(schema) && isStruct(schema.of) ? 'objects' : schema.is] ?? [];
  if (!operators?.includes(operator))
    throw new InvalidExpression(`Invalid match operator "${operator}" for selector "${name}"`);
  const predicate = positiveTest(operator, value, schema, name, evaluation);
  const isNegated = operator.includes('Not');
  return (found) => {
    charge(evaluation, TEST_WORK);
    return predicate(found ?? zero) !== isNegated;
  };
}

function positiveTest(
  operator: Operator,
  value: string,
  { is }: Schema,
  name: string,
  evaluation: Evaluation,
): Predicate {
  switch (operator) {
    case 'Equal':
    case 'Not Equal': {
      const wanted = is === 'text' ? value : coerced(value, is === 'bool', name);
      return (found) => found === wanted;
    }
    case 'Is Empty':
    case 'Is Not Empty':
      return isEmptyJson;
    case 'In':
    case 'Not In':
      return (found) => {
        if (typeof found === 'string' || Array.isArray(found)) charge(evaluation, found.length);
        return isIn(value, found);
      };
    case 'Matches':
    case 'Not Matches':
      evaluation.patterns.set(value, undefined);
      return (found) => typeof found === 'string' && evaluation.patterns.get(value)?.(found) === true;
    default:
      return operator satisfies never;
  }
}

/** Call it before the work. @throws ConsulError if one item is too much work */
function charge(evaluation: Evaluation, work: number): void {
  evaluation.work += work;
  if (evaluation.work > MAX_ITEM_WORK) throw tooSlow();
}

function coerced(value: string, isBool: boolean, name: string): boolean | number {
  const result = isBool ? parseBool(value) : parsedInt(value);
  if (result !== undefined) return result;
  const quoted = JSON.stringify(value);
  throw new InvalidExpression(
    `Failed to coerce value ${quoted} for selector "${name}": strconv.${isBool ? 'ParseBool' : 'ParseInt'}: parsing ${quoted}: invalid syntax`,
  );
}

/** Decimal, or as in Go with the prefix 0x, 0o, 0b or a leading 0 for octal. */
function parsedInt(text: string): number | undefined {
  const found = /^([+-]?)(?:(0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+)|0([0-7]+)|(0|[1-9][0-9]*))$/.exec(
    text,
  );
  if (found === null) return undefined;
  const [, sign, prefixed, octal, decimal] = found;
  const size = octal === undefined ? Number(prefixed ?? decimal) : Number.parseInt(octal, 8);
  return sign === '-' ? -size || 0 : size;
}

function memberOf(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null || !Object.hasOwn(value, name)) return undefined;
  return (value as Readonly<Record<string, unknown>>)[name];
}

function isIn(wanted: string, value: unknown): boolean {
  if (typeof value === 'string') return value.includes(wanted);
  if (Array.isArray(value)) return value.includes(wanted);
  return typeof value === 'object' && value !== null && Object.hasOwn(value, wanted);
}
