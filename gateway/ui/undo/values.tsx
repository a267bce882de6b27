/** An object's values before and after a change, as a diff. */

import { fileForm } from '../../../shared/instances/canonical-definition.ts';
import type { UndoValue } from '../../../shared/model/undo.ts';
import { labelOf, type UndoCandidate } from '../../../shared/undo/plan.ts';
import { checksToRestore, contentOf, definitionOf, normalJson } from '../../../shared/undo/values.ts';
import { Difference } from '../components/difference.tsx';
import { bytesFromBase64, formFromBytes } from '../kv/kv-value.ts';

export function Values(candidate: UndoCandidate) {
  const { Action, After, Before } = candidate;
  if (Before === undefined) return null;
  const isUnknown = After === undefined && Action === 'changed';
  return (
    <>
      <p class="quiet">
        {After
          ? 'Before (−) and after (+):'
          : `Before${isUnknown ? ' (the later value is not available)' : ''}:`}
      </p>
      <Difference
        label={`Values of ${labelOf(candidate)}`}
        before={textOf(Before)}
        after={After ? textOf(After) : ''}
      />
    </>
  );
}

function textOf(value: UndoValue): string {
  const { Entry, Key, Policy } = value;
  if (Key) {
    const bytes = bytesFromBase64(Key.Value ?? '');
    const text = formFromBytes('text', bytes) ?? formFromBytes('crlf', bytes) ?? `(base64) ${Key.Value}`;
    return (text || '(empty)') + (Key.Flags ? `\n(flags ${Key.Flags})` : '');
  }
  const definition = definitionOf(value);
  const external = Entry && {
    node_address: Entry.Node.Address,
    checks: checksToRestore(Entry, undefined).map(({ CheckID, Definition }) => ({ CheckID, ...Definition })),
  };
  const fields = definition
    ? { ...Object(fileForm(definition)), ...external }
    : { ...contentOf(value), Rules: undefined };
  const lines = Object.entries(JSON.parse(normalJson(fields))).map(
    ([name, field]) => `${name}: ${JSON.stringify(field)}`,
  );
  return [...lines, ...(Policy ? [Policy.Rules] : [])].join('\n');
}
