/** Imports instances from files or pasted cells, with the planner of `proconsul apply`. */

import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { ServiceStep } from '../../../shared/apply/plan.ts';
import { COLUMNS } from '../../../shared/apply/row.ts';
import { messageOf } from '../../../shared/errors.ts';
import { Messages } from '../components/messages.tsx';
import { PageHead } from '../components/parts.tsx';
import { PermissionEpoch } from '../live/permission-watch.ts';
import { useDraft, useScope } from '../scope.ts';
import { SelectField } from './fields.tsx';
import type { Choices } from './import-choices.ts';
import { ImportPreview, type ParsedSource, parseSource, type Source } from './import-preview.tsx';
import { useSend } from './registry.ts';
import { useWriter } from './writer.tsx';

const ENCODINGS = [
  ['utf-8', 'UTF-8'],
  ['gbk', 'GBK'],
  ['windows-1252', 'Windows-1252'],
] as const;
const EXAMPLE = 'name,address,port,tags,meta.team\nnode-exporter,10.0.0.21,9100,metrics,storage';

interface ImportDraft {
  readonly source: Source;
  /** By the table's name. */
  readonly choices: ReadonlyMap<string, Choices>;
}

const EMPTY: ImportDraft = {
  source: { text: '', files: [], encoding: 'utf-8', sheet: '' },
  choices: new Map(),
};

export function ImportPage() {
  const { go, href } = useScope();
  const send = useSend();
  const writer = useWriter();
  const [draft = EMPTY, setDraft, endDraft] = useDraft<ImportDraft>('import of instances');
  const { source, choices } = draft;
  const setSource = (next: Source): void => setDraft({ ...draft, source: next });
  const fileInput = useRef<HTMLInputElement>(null);
  const removeFiles = (): void => {
    if (fileInput.current) fileInput.current.value = '';
    setSource({ ...source, sheet: '', files: [] });
  };
  // Without cells there is nothing to lose.
  useEffect(
    () => () => setDraft((last) => (last?.source.text || last?.source.files.length ? last : undefined)),
    [],
  );
  const epoch = useContext(PermissionEpoch);
  const [preview, setPreview] = useState<{
    readonly epoch: number;
    readonly source: Source;
    readonly result: ParsedSource | string;
  }>();
  const show = async (next: Source): Promise<void> => {
    setSource(next);
    setPreview({ epoch, source: next, result: await parseSource(next, send).catch(messageOf) });
  };
  const onSubmit = (event: Event): Promise<void> => {
    event.preventDefault();
    return show(source);
  };
  const result = preview?.source === source && preview.epoch === epoch ? preview.result : undefined;
  const sheets =
    typeof preview?.result === 'object'
      ? preview.result.files.flatMap(({ table }) => table?.sheets ?? [])
      : [];
  const apply = async (steps: readonly ServiceStep[]): Promise<void> => {
    setPreview(undefined);
    if ((await writer.run(steps)) && endDraft()) go(href('instances'));
  };
  return (
    <>
      <PageHead title="Import instances" />
      <form class="card instance-form" onSubmit={onSubmit}>
        <div class="field">
          <label for="cells">Paste cells from a spreadsheet</label>
          <textarea
            id="cells"
            rows={7}
            wrap="off"
            spellcheck={false}
            placeholder={EXAMPLE}
            value={source.text}
            aria-describedby="cells-hint"
            onInput={(event) => setSource({ ...source, text: event.currentTarget.value })}
          />
          <p class="quiet" id="cells-hint">
            Columns: {COLUMNS.join(', ')}, meta.KEY. You can map other headers in the preview. A row with a
            registered ID changes only the fields that have a column.
          </p>
        </div>
        <div class="field-row">
          <div class="field">
            <label for="files">Or choose Excel, CSV, YAML, JSON or HCL files (up to 16 MiB)</label>
            <input
              ref={fileInput}
              id="files"
              type="file"
              multiple
              accept=".csv,.tsv,.txt,.xlsx,.yaml,.yml,.json,.hcl,.ini"
              onChange={(event) =>
                setSource({ ...source, sheet: '', files: [...(event.currentTarget.files ?? [])] })
              }
            />
            {source.files.length > 0 && (
              <p>
                Chosen: <strong>{source.files.map(({ name }) => name).join(', ')}</strong>{' '}
                <button type="button" onClick={removeFiles}>
                  Remove
                </button>
              </p>
            )}
          </div>
          <SelectField
            label="File encoding"
            name="encoding"
            value={source.encoding}
            options={ENCODINGS}
            change={(encoding) => setSource({ ...source, encoding })}
          />
          {new Set(sheets).size > 1 && (
            <SelectField
              label="Sheet"
              name="sheet"
              value={source.sheet || (sheets[0] ?? '')}
              options={[...new Set(sheets)].map((name) => [name, name] as const)}
              change={(sheet) => show({ ...source, sheet })}
            />
          )}
        </div>
        <div class="actions">
          <button
            type="submit"
            disabled={writer.isRunning || (source.text === '' && source.files.length === 0)}
          >
            Preview
          </button>
          <a class="button" href={href('instances')} onClick={() => setDraft(undefined)}>
            Cancel
          </a>
        </div>
      </form>
      {writer.status}
      {typeof result === 'string' && <Messages title="Cannot read the input" lines={[result]} />}
      {typeof result === 'object' && (
        <ImportPreview
          parsed={result}
          choices={choices}
          choose={(next) => setDraft({ source, choices: new Map(choices).set(next.table.name, next) })}
          apply={apply}
        />
      )}
    </>
  );
}
