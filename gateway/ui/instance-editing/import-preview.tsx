/** Parses the input of the import page, and plans it again whenever a column's field changes. */

import { useMemo } from 'preact/hooks';
import { MAX_INPUT_BYTES, TOO_LARGE } from '../../../shared/apply/input.ts';
import { type KeyPolicy, readKeyPolicy } from '../../../shared/apply/key-policy.ts';
import type { ServiceStep } from '../../../shared/apply/plan.ts';
import type * as Previews from '../../../shared/apply/preview.ts';
import type { ParsedFile } from '../../../shared/apply/readers.ts';
import { type RegisteredInstance, readInstances, type Send } from '../../../shared/apply/registry.ts';
import { decodeText } from '../../../shared/formats/text-encoding.ts';
import { Messages } from '../components/messages.tsx';
import { type Choices, optionsFor } from './import-choices.ts';
import { PlanPreview } from './plan.tsx';
import { TablePreview } from './table-preview.tsx';

export interface Source {
  readonly text: string;
  readonly files: readonly File[];
  readonly encoding: string;
  /** '' is the first sheet of a workbook. */
  readonly sheet: string;
}

export interface ParsedSource {
  readonly files: readonly ParsedFile[];
  readonly instances: readonly RegisteredInstance[];
  readonly keyPolicy: KeyPolicy;
  readonly previews: typeof Previews;
}

export async function parseSource(
  { text, files, encoding, sheet }: Source,
  send: Send,
): Promise<ParsedSource> {
  if (files.reduce((sum, { size }) => sum + size, text.length) > MAX_INPUT_BYTES) throw new Error(TOO_LARGE);
  const previews = await import('../../../shared/apply/preview.ts');
  const chosen = await Promise.all(
    files.map(async (file) => {
      const bytes = new Uint8Array(await file.arrayBuffer());
      return {
        name: file.name,
        bytes,
        text: () => decodeText(bytes, file.name, { encoding, remedy: 'choose its file encoding' }),
      };
    }),
  );
  const pasted = text === '' ? [] : [{ name: 'pasted', bytes: new Uint8Array(), text: () => text }];
  return {
    files: await previews.parseFiles([...pasted, ...chosen], sheet),
    instances: await readInstances(send),
    keyPolicy: await readKeyPolicy(send),
    previews,
  };
}

interface ImportPreviewProps {
  readonly parsed: ParsedSource;
  /** By the table's name. */
  readonly choices: ReadonlyMap<string, Choices>;
  readonly choose: (choices: Choices) => void;
  readonly apply: (steps: readonly ServiceStep[]) => void;
}

export function ImportPreview({ parsed, choices, choose, apply }: ImportPreviewProps) {
  const { files, instances, keyPolicy, previews } = parsed;
  const options = useMemo(
    () => files.map(({ table }) => (table ? optionsFor(table, choices.get(table.name)) : {})),
    [files, choices],
  );
  const { plan, layouts, warnings, skipped } = useMemo(
    () => previews.previewOf(files, options, instances, keyPolicy),
    [previews, files, instances, keyPolicy, options],
  );
  return (
    <>
      {files.map(({ table }, at) => {
        const layout = layouts[at];
        return (
          table &&
          layout && (
            <TablePreview
              key={at}
              table={table}
              layout={layout}
              options={options[at] ?? {}}
              change={(changed) => choose({ table, options: changed })}
            />
          )
        );
      })}
      <Messages title="Warnings" status="warning" lines={warnings} />
      <PlanPreview plan={plan} skipped={skipped} apply={() => apply(plan.steps)} />
    </>
  );
}
