import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  canonical,
  changedFields,
  identifiedChecks,
  OWNER_KEY,
} from '../../../shared/instances/canonical-definition.ts';
import { movedCheck } from '../../../shared/instances/check-targets.ts';
import { definitionOf, fieldsOf, pairsOf, problemsOf, rebased } from './edits.ts';

const word = fc.stringMatching(/^[a-z]{1,4}$/);
const endpoint = fc.constantFrom('10.0.0.1:80', '10.0.0.1:9090', 'other:80');
const Interval = fc.constantFrom(1.5e9, 2e9, 60e9);
const check = fc.oneof(
  fc.record(
    {
      HTTP: fc.tuple(endpoint, word).map(([at, path]) => `http://${at}/${path}`),
      Interval,
      Name: word,
      Header: fc.constant({ Authorization: ['x'] }),
      PassingStatusCodes: fc.constant([200, 401]),
    },
    { requiredKeys: ['HTTP', 'Interval'] },
  ),
  ...['TCP', 'UDP', 'GRPC', 'H2PING'].map((kind) =>
    fc.record({ [kind]: endpoint, Interval, Timeout: Interval }),
  ),
  fc.record({ TTL: Interval }),
  fc.record({ ScriptArgs: fc.constant(['true']), Interval }),
);
const instance = fc
  .record(
    {
      ID: fc.constant('web-1'),
      Name: fc.constant('web'),
      Address: fc.constant('10.0.0.1'),
      Port: fc.constant(80),
      Tags: fc.array(fc.oneof(word, fc.constantFrom(' a', 'a,b', '[', 'x\ny'))),
      Meta: fc.dictionary(fc.oneof(word, fc.constant(OWNER_KEY)), fc.constantFrom('a', ' b ', 'c\r\nd')),
      Weights: fc.record({ Passing: fc.integer({ min: 1, max: 20 }), Warning: fc.nat(20) }),
      EnableTagOverride: fc.boolean(),
      TaggedAddresses: fc.constant({ wan: { Address: 'wan', Port: 1 } }),
      Checks: fc.array(check, { maxLength: 5 }),
    },
    { requiredKeys: ['ID', 'Name', 'Address', 'Port'] },
  )
  .map((definition) => canonical({ ...definition, Meta: { ...definition.Meta } }));

/** Each edit with its whole effect, written without the code under test. */
function editsOf(base) {
  const Checks = identifiedChecks(base);
  const Weights = base.Weights ?? { Passing: 1, Warning: 1 };
  const moved = (to) => ({
    ...to,
    Checks: Checks.map((each) => movedCheck(each, base, { ...base, ...to }) ?? each),
  });
  const ofChecks = Checks.flatMap((each, at) => {
    const kind = ['HTTP', 'TCP', 'UDP', 'GRPC', 'H2PING'].find((name) => each[name]);
    const change = (field, text, changed) => [
      { fields: { [`check.${each.CheckID}.${field}`]: text } },
      { Checks: Checks.toSpliced(at, 1, ...(changed ? [{ ...each, ...changed }] : [])) },
    ];
    const target = kind === 'HTTP' ? 'http://new/' : 'new:1';
    return kind
      ? [
          change('target', target, { [kind]: target }),
          change('target', ''),
          change('interval', '7s', { Interval: 7e9 }),
        ]
      : [];
  });
  return [
    [{ fields: {} }, {}],
    [{ fields: { name: ' api ' } }, { Name: 'api' }],
    [{ fields: { address: '10.0.0.2' } }, moved({ Address: '10.0.0.2' })],
    [{ fields: { port: '81' } }, moved({ Port: 81 })],
    [{ fields: { tags: 'one, two' } }, { Tags: ['one', 'two'] }],
    [{ fields: { weight: '2' } }, { Weights: { ...Weights, Passing: 2 } }],
    [{ fields: { warningWeight: '0' } }, { Weights: { ...Weights, Warning: 0 } }],
    [{ fields: {}, meta: [...pairsOf(base), ['added', 'x']] }, { Meta: { ...base.Meta, added: 'x' } }],
    ...ofChecks,
  ];
}

test('an edit of one field of any instance changes nothing else', () =>
  fc.assert(
    fc.property(instance, (base) => {
      for (const [edit, effect] of editsOf(base)) {
        expect(problemsOf({ base, ...edit }, false)).toEqual([]);
        expect(canonical(definitionOf({ base, ...edit }, false))).toEqual(canonical({ ...base, ...effect }));
      }
    }),
    { seed: 133, numRuns: 60 },
  ));

test('a merged edit keeps the other person’s change to any other field', () =>
  fc.assert(
    fc.property(instance, fc.nat(), (base, n) => {
      const edits = editsOf(base);
      const theirs = { ...base, ...edits[n % edits.length][1] };
      const mine = {
        base,
        fields: { tags: fieldsOf({ ...base, Tags: [...(base.Tags ?? []), 'mine!'] }).tags },
      };
      const merged = definitionOf(rebased(mine, theirs), false);
      expect(changedFields({ ...theirs, Tags: [...(theirs.Tags ?? []), 'mine!'] }, merged)).toEqual([]);
    }),
    { seed: 133, numRuns: 100 },
  ));
