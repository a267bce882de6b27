import { describe, expect, it } from 'vitest';
import { BLANK_CHECK, HealthCheck, HealthEntry, ServiceNode } from '../../../shared/model/catalog.ts';
import type { Schema } from '../../../shared/model/schema.ts';
import { runToCompletion } from '../steps.ts';
import { compileFilter, matchingItems } from './apply.ts';

const instance = (id: string, rest: object) => ({
  ID: '',
  Node: `fn-${id}`,
  Address: '10.2.0.1',
  NodeMeta: null,
  ServiceKind: '',
  ServiceID: id,
  ServiceName: 'fs-1',
  ServiceTags: [],
  ServiceAddress: '',
  ServiceWeights: { Passing: 1, Warning: 1 },
  ServiceMeta: {},
  ServicePort: 0,
  ServiceEnableTagOverride: false,
  ServiceProxy: { Mode: '', MeshGateway: {}, Expose: {} },
  ServiceConnect: {},
  ...rest,
});

const INSTANCES = [
  instance('a', {
    NodeMeta: { os: 'linux', 'odd-key': 'v', 'with space': 'x' },
    ServiceTags: ['red', 'eu'],
    ServicePort: 80,
    ServiceMeta: { version: '1' },
    ServiceTaggedAddresses: { lan: { Address: '1.2.3.4', Port: 9 } },
  }),
  instance('b', {
    NodeMeta: { os: 'bsd' },
    ServiceTags: ['blue'],
    ServicePort: 8080,
    ServiceMeta: { version: '2' },
    ServiceEnableTagOverride: true,
  }),
  instance('c', {}),
];

const found = (expression: string) =>
  INSTANCES.filter(compileFilter(ServiceNode, expression))
    .map(({ ServiceID }) => ServiceID)
    .join('');

function problem(shape: Schema, expression: string, selectorPrefix?: string): string {
  try {
    compileFilter(shape, expression, selectorPrefix);
    return 'none';
  } catch (thrown) {
    return thrown instanceof Error ? thrown.message : String(thrown);
  }
}

describe('matching', () => {
  it.each([
    ['ServiceID == a', 'a'],
    ['ServiceID == "a"', 'a'],
    ['ServiceID == `a`', 'a'],
    ['ServiceID != a', 'bc'],
    ['ServiceID==a', 'a'],
    ['ServiceID   ==\n\t"b"', 'b'],
    ['ServiceID == ""', ''],
    ['ServiceID == "\\x61"', 'a'],
    ['ServicePort == 8080', 'b'],
    ['ServicePort != 80', 'bc'],
    ['ServicePort == "80"', 'a'],
    ['ServicePort == "0x50"', 'a'],
    ['ServicePort == -1', ''],
    ['ServiceEnableTagOverride == true', 'b'],
    ['ServiceEnableTagOverride != true', 'ac'],
    ['ServiceEnableTagOverride == 1', 'b'],
    ['ServiceEnableTagOverride == "t"', 'b'],
    ['ServiceTags is empty', 'c'],
    ['ServiceTags is not empty', 'ab'],
    ['ServiceMeta is empty', 'c'],
    ['NodeMeta is not empty', 'ab'],
    ['red in ServiceTags', 'a'],
    ['"red" in ServiceTags', 'a'],
    ['red not in ServiceTags', 'bc'],
    ['ServiceTags contains blue', 'b'],
    ['ServiceTags not contains "blue"', 'ac'],
    ['version in ServiceMeta', 'ab'],
    ['version not in ServiceMeta', 'c'],
    ['ServiceMeta contains version', 'ab'],
    ['"s" in ServiceName', 'abc'],
    ['"2" in ServiceMeta.version', 'b'],
    ['ServiceMeta.version == 1', 'a'],
    ['ServiceMeta.version != 1', 'bc'],
    ['ServiceMeta.none == 1', ''],
    ['NodeMeta["odd-key"] == v', 'a'],
    ['NodeMeta["with space"] == x', 'a'],
    ['NodeMeta.constructor == x', ''],
    ['ServiceID matches "^[ab]$"', 'ab'],
    ['ServiceID not matches "^[ab]$"', 'c'],
    ['ServiceMeta.version matches "[0-9]+"', 'abc'],
    ['ServiceID matches `a|c`', 'ac'],
    ['ServiceTaggedAddresses.lan.Port == 9', 'a'],
    ['ServiceWeights.Passing == 1', 'abc'],
    ['ServiceConnect.Native == false', 'abc'],
    ['ServiceProxy.Expose.Checks == false', 'abc'],
    ['ServiceID == a or ServiceID == b', 'ab'],
    ['ServiceID == a and ServicePort == 80', 'a'],
    ['not ServiceID == a', 'bc'],
    ['not not ServiceID == a', 'a'],
    ['not (ServiceID == a or ServiceID == b)', 'c'],
    ['ServiceID == a or ServiceID == b and ServicePort == 0', 'a'],
    ['(ServiceID == a or ServiceID == c) and ServicePort == 0', 'c'],
    ['not ServiceID == a and not ServiceID == b', 'c'],
    ['((ServiceID == a))', 'a'],
    ['( ServiceID == a )', 'a'],
  ])('%s', (expression, expected) => {
    expect(found(expression)).toBe(expected);
  });

  it('selects nested fields and matches any element of an object list', () => {
    const entry = (name: string, checks: object[]) => ({
      Node: { Node: name, Address: '10.2.0.2', Meta: { os: name }, Datacenter: 'dc1' },
      Service: { ID: 's', Tags: ['eu'], Meta: null, Weights: { Passing: 1, Warning: 1 }, Connect: {} },
      Checks: checks,
    });
    const entries = [entry('a', [{ Status: 'warning' }, { Status: 'passing' }]), entry('b', [])];
    const names = (expression: string) =>
      entries
        .filter(compileFilter(HealthEntry, expression))
        .map(({ Node }) => Node.Node)
        .join('');
    expect(names('Node.Meta.os == a')).toBe('a');
    expect(names('Service.Kind == "" and Service.Meta is empty')).toBe('ab');
    expect(names('Checks is not empty')).toBe('a');
    expect(names('Checks.Status == warning')).toBe('a');
    expect(names('Checks.Status != warning')).toBe('a');
    expect(names('not Checks.Status == warning')).toBe('b');
  });
});

describe('invalid expressions', () => {
  it.each([
    ['ServiceAddress is empty', 'Invalid match operator "Is Empty" for selector "ServiceAddress"'],
    ['ServicePort is empty', 'Invalid match operator "Is Empty" for selector "ServicePort"'],
    ['ServiceTags == red', 'Invalid match operator "Equal" for selector "ServiceTags"'],
    ['ServiceMeta == x', 'Invalid match operator "Equal" for selector "ServiceMeta"'],
    ['80 in ServicePort', 'Invalid match operator "In" for selector "ServicePort"'],
    ['ServicePort matches "80"', 'Invalid match operator "Matches" for selector "ServicePort"'],
    ['Unknown == 1', 'Selector "Unknown" is not valid'],
    ['constructor == 1', 'Selector "constructor" is not valid'],
    ['Service.ID == a', 'Selector "Service" is not valid'],
    ['ServiceMeta.version.more == 1', 'Selector "ServiceMeta.version.more" is not valid'],
    [
      'ServicePort == eighty',
      'Failed to coerce value "eighty" for selector "ServicePort": strconv.ParseInt: parsing "eighty": invalid syntax',
    ],
    [
      'ServicePort == 8080.0',
      'Failed to coerce value "8080.0" for selector "ServicePort": strconv.ParseInt: parsing "8080.0": invalid syntax',
    ],
    [
      'ServiceEnableTagOverride == maybe',
      'Failed to coerce value "maybe" for selector "ServiceEnableTagOverride": strconv.ParseBool: parsing "maybe": invalid syntax',
    ],
    [
      'ServiceID matches "["',
      'Failed to compile regular expression "[": error parsing regexp: missing closing ]: `[`',
    ],
    ['ServicePort == 080', '1:17 (16): rule "number": Invalid number literal'],
    ['ServiceID == "a\\"b"', '1:14 (13): rule "string": invalid syntax'],
    ['"', '1:2 (1): rule "string": Unterminated string literal'],
    ['(ServiceID == abcde', '1:20 (19): rule "grouping": Unmatched parentheses'],
    [`${'('.repeat(300)}`, '1:202 (201): rule "expression": Nested too deeply'],
    [`${'not '.repeat(300)}a == b`, '1:805 (804): rule "expression": Nested too deeply'],
  ])('%s', (expression, expected) => {
    expect(problem(ServiceNode, expression)).toBe(
      `Failed to create boolean expression evaluator: ${expected}`,
    );
  });

  it.each([
    ['  ', '1:3 (2)'],
    ['nonsense', '1:9 (8)'],
    ['ServiceID ===', '1:13 (12)'],
    ['ServiceID == a b', '1:16 (15)'],
    ['ServiceID > 5', '1:11 (10)'],
    ['ServiceID = a', '1:11 (10)'],
    ["ServiceID == 'a'", '1:14 (13)'],
    ['"a" == ServiceID', '1:5 (4)'],
    ['Port ==', '1:8 (7)'],
    ['Status', '1:7 (6)'],
    ['Port == -', '1:10 (9)'],
    ['Port == -x', '1:10 (9)'],
    ['NodeMeta.odd-key == v', '1:13 (12)'],
    ['ServiceID == a AND ServicePort == 80', '1:16 (15)'],
    ['"é" == x', '1:5 (5)'],
  ])('%j points to %s', (expression, place) => {
    expect(problem(ServiceNode, expression)).toContain(
      `Failed to create boolean expression evaluator: ${place}: no match found, expected: `,
    );
  });

  it('omits the prefix from selector errors for agent checks', () => {
    expect(problem(HealthCheck, 'ID == x', '')).toBe('Selector "ID" is not valid');
    expect(problem(HealthCheck, 'Status', '')).toContain(
      'Failed to create boolean expression evaluator: 1:7 (6)',
    );
  });

  it('handles long operator chains', () => {
    const chain = Array.from({ length: 5000 }, () => 'ServiceID == a').join(' or ');
    expect(found(chain)).toBe('a');
  });
});

describe('the work of a filter', () => {
  const checks = (count, Output) => Array(count).fill({ ...BLANK_CHECK, Output });
  const searches = (count) =>
    compileFilter(HealthCheck, Array(count).fill('Output contains "b"').join(' or '));

  it('is done in short steps, up to a time limit', () => {
    let seconds = 0;
    const clock = { monotonicMs: () => 1000 * seconds++ };
    const [filter, long] = [searches(100), 'a'.repeat(4096)];
    expect([...matchingItems(filter, checks(5, long), undefined, clock)]).toHaveLength(4);
    expect(() => runToCompletion(matchingItems(filter, checks(9, long), undefined, clock))).toThrow(
      'the filter takes too long',
    );
    expect([...matchingItems(filter, checks(100, 'short'), undefined, clock)]).toHaveLength(0);
  });

  it('is limited for one item with many searches', () => {
    expect(() => searches(100)({ Output: 'a'.repeat(200_000) })).toThrow('the filter takes too long');
    expect(searches(100)({ Output: 'a'.repeat(100_000) })).toBe(false);
  });

  it('is limited for one item by what a pattern takes, and not by its size', () => {
    const Output = 'a'.repeat(200_000);
    const slow = compileFilter(HealthCheck, 'Output matches `(a?){500}a{400}\\b[xy]`');
    expect(() => slow({ Output: Output.repeat(10) })).toThrow('the filter takes too long');
    expect(slow({ Output: 'a' })).toBe(false);
    expect(compileFilter(HealthCheck, 'Output matches "x[ab]{100}"')({ Output })).toBe(false);
  });

  it('with a pattern keeps the order across batches', () => {
    const items = Array.from({ length: 1500 }, (_, i) => ({ ...BLANK_CHECK, Output: `${i}` }));
    const found = runToCompletion(matchingItems(compileFilter(HealthCheck, 'Output matches "7$"'), items));
    expect(found).toEqual(items.filter((_, i) => i % 10 === 7));
  });
});

it.each(['Node.PeerName', 'Node.Partition', 'Service.PeerName', 'Checks.PeerName'])(
  '%s is empty in every entry',
  (selector) => {
    const entry = { Node: {}, Service: {}, Checks: [{}] };
    const matches = (value) => compileFilter(HealthEntry, `${selector} == "${value}"`)(entry);
    expect([matches(''), matches('other')]).toEqual([true, false]);
  },
);
