/** Imports the JSON of `proconsul kv export`, after a preview. */

import { useState } from 'preact/hooks';
import type { ServiceStep } from '../../../shared/apply/plan.ts';
import { messageOf } from '../../../shared/errors.ts';
import { decodeText } from '../../../shared/formats/text-encoding.ts';
import { Messages } from '../components/messages.tsx';
import { PageHead } from '../components/parts.tsx';
import { byteSize } from '../format.ts';
import { TextField } from '../instance-editing/fields.tsx';
import { PlanPreview } from '../instance-editing/plan.tsx';
import { useWriter } from '../instance-editing/writer.tsx';
import { useRead } from '../live/use-read.ts';
import { useDraft, useScope } from '../scope.ts';
import { MAX_FILE_BYTES, readExport } from './entries.ts';
import { type ImportPlan, planImport } from './plan.ts';

interface Source {
  readonly file: File | undefined;
  readonly prefix: string;
}

const EMPTY: Source = { file: undefined, prefix: '' };

/** @param back the URL of the folder that was open */
export function KvImport({ back }: { back: string }) {
  const { go } = useScope();
  const writer = useWriter();
  const [source = EMPTY, setDraft, endDraft] = useDraft<Source>('import of keys');
  const setSource = (next: Source) => setDraft(next.file || next.prefix ? next : undefined);
  const [preview, setPreview] = useState<{ readonly source: Source }>();
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    setPreview({ source });
  };
  const apply = async (steps: readonly ServiceStep[]): Promise<void> => {
    setPreview(undefined);
    if ((await writer.run(steps)) && endDraft()) go(back);
  };
  return (
    <>
      <PageHead title="Import keys" />
      <form class="card instance-form" onSubmit={onSubmit}>
        <div class="field">
          <label for="file">
            A file from Export or from proconsul kv export (up to {byteSize(MAX_FILE_BYTES)})
          </label>
          <input
            id="file"
            type="file"
            onChange={(event) => setSource({ ...source, file: event.currentTarget.files?.[0] })}
          />
          {source.file && <p class="quiet">Chosen: {source.file.name}</p>}
        </div>
        <TextField
          label="Prefix to add to every key"
          name="prefix"
          placeholder="None: the keys keep their full names"
          value={source.prefix}
          change={(prefix) => setSource({ ...source, prefix })}
        />
        <div class="actions">
          <button type="submit" disabled={writer.isRunning || source.file === undefined}>
            Preview
          </button>
          <a class="button" href={back} onClick={() => setDraft(undefined)}>
            Cancel
          </a>
        </div>
      </form>
      {writer.status}
      {preview?.source === source && source.file && (
        <Preview key={preview} file={source.file} prefix={source.prefix} apply={apply} />
      )}
    </>
  );
}

interface PreviewProps {
  readonly file: File;
  readonly prefix: string;
  readonly apply: (steps: readonly ServiceStep[]) => void;
}

function Preview({ file, prefix, apply }: PreviewProps) {
  const { call, dc } = useScope();
  const plan = async (signal: AbortSignal): Promise<ImportPlan> => {
    if (file.size > MAX_FILE_BYTES) throw new Error('The file is too large. Use "proconsul kv import".');
    const text = decodeText(new Uint8Array(await file.arrayBuffer()), file.name);
    return planImport(call, dc, readExport(text, prefix.trim()), signal);
  };
  const { value } = useRead((signal) => plan(signal).catch(messageOf), []);
  if (typeof value === 'string') return <Messages title="Nothing was imported" lines={[value]} />;
  if (value !== undefined)
    return (
      <>
        <Messages
          status="warning"
          title="Sessions hold these keys, and would keep their locks with values that they did not write"
          lines={value.locked}
        />
        <PlanPreview plan={value} apply={() => apply(value.steps)} />
      </>
    );
  return (
    <p class="quiet" role="status">
      Preparing the preview…
    </p>
  );
}
