/** Evaluates `?filter` expressions on lists of objects. */

import { type Clock, realEnv } from '../../../shared/env.ts';
import { type ConsulError, refused } from '../../../shared/errors.ts';
import { isEmptyJson } from '../../../shared/formats/json.ts';
import { parseBool } from '../../../shared/formats/parse-bool.ts';
import { isList, isMap, isStruct, type Schema, text } from '../../../shared/model/schema.ts';
import type { Sliceable } from '../lazy-list.ts';
import type { Steps } from '../steps.ts';
import { type Expression, FilterSyntaxError, type Match, type Operator, parseFilter } from './parser.ts';
import { compilePattern, MAX_PATTERN_COST, PatternError } from './pattern.ts';
import { patternCost } from './pattern-cost.ts';
import { WorkMeter } from './work-meter.ts';

type Predicate = (value: unknown) => boolean;
type MeteredMatch = Match & { readonly meter: WorkMeter };

const PREFIX = 'Failed to create boolean expression evaluator: ';
/** Fields that expressions cannot select. */
const HIDDEN: readonly string[] = ['Config', 'Definition', 'CreateIndex', 'ModifyIndex'];

/** The evaluation time limit. Legitimate filters stay far below it, even on the largest catalogs. */
const TIME_LIMIT_MS = 5000;
/** Twice what a URL holds by default. RPCs and binding rules could carry megabytes. */
const MAX_EXPRESSION_LENGTH = 128 * 1024;
/** A few milliseconds at worst. */
const WORK_PER_STEP = 200_000;
/** The work of building or visiting an item, and of one comparison. */
const [ITEM_WORK, TEST_WORK] = [200, 4];
const CHUNK_ITEMS = 64;

/** A compiled expression. Throws ConsulError if one item is too much work. */
export interface Filter extends Predicate {
  /** The work that the latest call took. */
  readonly meter: WorkMeter;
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
  const matching: T[] = [];
  let [leftMs, stepStartMs, work] = [TIME_LIMIT_MS, monotonicMs(), 0];
  for (let at = 0; at < items.length; at += CHUNK_ITEMS)
    for (const item of items.slice(at, at + CHUNK_ITEMS)) {
      if (filter(shown(item))) matching.push(item);
      work += ITEM_WORK + filter.meter.used;
      if (work < WORK_PER_STEP) continue;
      leftMs -= monotonicMs() - stepStartMs;
      if (leftMs < 0) throw tooSlow();
      yield;
      [stepStartMs, work] = [monotonicMs(), 0];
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
  const meter = new WorkMeter(tooSlow);
  if (expression === '') return Object.assign(() => true, { meter });
  try {
    if (expression.length > MAX_EXPRESSION_LENGTH)
      throw new InvalidExpression('the expression is longer than 128 KiB');
    const parsed = parseFilter(expression);
    refuseCostlyPatterns(parsed, MAX_PATTERN_COST + expression.length);
    const predicate = compiled(parsed, schema, meter);
    const filter = (item: unknown) => {
      meter.reset();
      return predicate(item);
    };
    return Object.assign(filter, { meter });
  } catch (thrown) {
    if (!(thrown instanceof FilterSyntaxError || thrown instanceof InvalidExpression)) throw thrown;
    throw refused((thrown.message.startsWith('Selector ') ? selectorPrefix : PREFIX) + thrown.message);
  }
}

/** The expression is well-formed but invalid for the schema. */
class InvalidExpression extends Error {
  override readonly name = 'UnfitExpression';
}

/** Limits the patterns together. One that is too large by itself gets its own error when it is compiled. */
function refuseCostlyPatterns(expression: Expression, maxCost: number): void {
  let total = 0;
  const pending = [expression];
  for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
    if (next.kind === 'not') pending.push(next.of);
    else if (next.kind !== 'match') pending.push(next.left, next.right);
    else if (next.operator === 'Matches' || next.operator === 'Not Matches') {
      const cost = patternCost(next.value);
      if (cost <= MAX_PATTERN_COST) total += cost;
    }
  }
  if (total > maxCost) throw new InvalidExpression('the regular expressions are too large together');
}

function compiled(expression: Expression, schema: Schema, meter: WorkMeter): Predicate {
  if (expression.kind === 'match') return testAt(schema, expression.selector, { ...expression, meter });
  if (expression.kind === 'not') {
    const of = compiled(expression.of, schema, meter);
    return (item) => !of(item);
  }
  // Chains are right-associative and can be long, so iterate instead of recursing.
  const operands: Predicate[] = [];
  let rest: Expression = expression;
  while (rest.kind === expression.kind && 'left' in rest) {
    operands.push(compiled(rest.left, schema, meter));
    rest = rest.right;
  }
  operands.push(compiled(rest, schema, meter));
  return expression.kind === 'and'
    ? (item) => operands.every((predicate) => predicate(item))
    : (item) => operands.some((predicate) => predicate(item));
}

/**
 * Compiles the remainder of a selector. A missing field has its zero value, a missing map key has a fixed
 * result per operator, and an object list matches if any element does.
 */
function testAt(schema: Schema, [part, ...rest]: readonly string[], match: MeteredMatch): Predicate {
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

function testOf(schema: Schema, { meter, operator, selector, value }: MeteredMatch): Predicate {
  const name = selector.join('.');
  const [operators, zero] = KINDS[isList(schema) && isStruct(schema.of) ? 'objects' : schema.is] ?? [];
  if (!operators?.includes(operator))
    throw new InvalidExpression(`Invalid match operator "${operator}" for selector "${name}"`);
  const predicate = positiveTest(operator, value, schema, name, meter);
  const isNegated = operator.includes('Not');
  return (found) => {
    meter.add(TEST_WORK);
    return predicate(found ?? zero) !== isNegated;
  };
}

function positiveTest(
  operator: Operator,
  value: string,
  { is }: Schema,
  name: string,
  meter: WorkMeter,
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
        if (typeof found === 'string' || Array.isArray(found)) meter.add(found.length);
        return isIn(value, found);
      };
    case 'Matches':
    case 'Not Matches':
      return patternTest(value, meter);
    default:
      return operator satisfies never;
  }
}

function patternTest(value: string, meter: WorkMeter): Predicate {
  try {
    const matches = compilePattern(value, meter);
    return (found) => typeof found === 'string' && matches(found);
  } catch (thrown) {
    if (!(thrown instanceof PatternError)) throw thrown;
    throw new InvalidExpression(
      `Failed to compile regular expression ${JSON.stringify(value)}: ${thrown.message}`,
    );
  }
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
