/** Imports instances from files or pasted cells, with the planner of `proconsul apply`. */

import { useState } from 'preact/hooks';
import { messageOf } from '../../../shared/errors.ts';
import { parseHcl } from '../../../shared/hcl.ts';
import { readCsv } from '../../../shared/targets/csv.ts';
import { readDocument, readJsonDocument } from '../../../shared/targets/document.ts';
import {
  declaredEncoding,
  formatOf,
  type Input,
  invalidInput,
  MAX_INPUT_BYTES,
  mergeInputs,
  rejectWorkbook,
  TOO_LARGE,
} from '../../../shared/targets/input.ts';
import { type Plan, planServices, type ServiceStep } from '../../../shared/targets/plan.ts';
import { readInstances, type Send } from '../../../shared/targets/registry.ts';
import { COLUMNS } from '../../../shared/targets/row.ts';
import { PageHead } from '../parts.tsx';
import { useScope } from '../scope.ts';
import { SelectField } from './fields.tsx';
import { PlanPreview, useWriter } from './plan.tsx';
import { useSend } from './registry.ts';

const ENCODINGS = [
  ['utf-8', 'UTF-8'],
  ['gbk', 'GBK'],
  ['windows-1252', 'Windows-1252'],
] as const;
const EXAMPLE = 'name,address,port,tags,meta.team\nnode-exporter,10.0.0.21,9100,metrics,storage';

interface Source {
  readonly text: string;
  readonly files: readonly File[];
  readonly encoding: string;
}

export function ImportPage() {
  const { go, href } = useScope();
  const send = useSend();
  const writer = useWriter();
  const [source, setSource] = useState<Source>({ text: '', files: [], encoding: 'utf-8' });
  const [preview, setPreview] = useState<{ readonly source: Source; readonly plan: Plan<ServiceStep> }>();
  const onSubmit = async (event: Event): Promise<void> => {
    event.preventDefault();
    const plan = await planImport(source, send).catch((error) => ({
      steps: [],
      unchanged: 0,
      problems: [messageOf(error)],
    }));
    setPreview({ source, plan });
  };
  const apply = async (steps: readonly ServiceStep[]): Promise<void> => {
    setPreview(undefined);
    if (await writer.run(steps)) go(href('instances'));
  };
  return (
    <>
      <PageHead title="Import instances" />
      <form class="card instance-form" onSubmit={onSubmit}>
        <div class="field">
          <label for="cells">Paste cells from a spreadsheet, including the header row</label>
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
            Columns: {COLUMNS.join(', ')}, meta.KEY. A row with a registered ID replaces these fields of that
            instance.
          </p>
        </div>
        <div class="field-row">
          <div class="field">
            <label for="files">Or choose CSV, JSON or HCL files (up to 16 MiB)</label>
            <input
              id="files"
              type="file"
              multiple
              accept=".csv,.tsv,.txt,.json,.hcl"
              onChange={(event) => setSource({ ...source, files: [...(event.currentTarget.files ?? [])] })}
            />
          </div>
          <SelectField
            label="File encoding"
            name="encoding"
            value={source.encoding}
            options={ENCODINGS}
            change={(encoding) => setSource({ ...source, encoding })}
          />
        </div>
        <div class="actions">
          <button
            type="submit"
            disabled={writer.isRunning || (source.text === '' && source.files.length === 0)}
          >
            Preview
          </button>
        </div>
      </form>
      {writer.status}
      {preview?.source === source && (
        <PlanPreview plan={preview.plan} apply={() => apply(preview.plan.steps)} />
      )}
    </>
  );
}

async function planImport({ text, files, encoding }: Source, send: Send): Promise<Plan<ServiceStep>> {
  if (files.reduce((sum, { size }) => sum + size, text.length) > MAX_INPUT_BYTES) throw new Error(TOO_LARGE);
  const fromFiles = await Promise.all(
    files.map(async (file) => parse(await decode(file, encoding), file.name)),
  );
  const input = mergeInputs([parse(text, 'pasted'), ...fromFiles]);
  const plan = planServices(input.services, await readInstances(send), { owner: '' });
  const keys = input.keys
    .slice(0, 1)
    .map(({ location }) => `${location}: import keys with "proconsul apply"`);
  return { ...plan, problems: [...input.problems, ...keys, ...plan.problems] };
}

async function decode(file: File, encoding: string): Promise<string> {
  const bytes = new Uint8Array(await file.arrayBuffer());
  rejectWorkbook(bytes, file.name);
  try {
    return new TextDecoder(declaredEncoding(bytes) ?? encoding, { fatal: true })
      .decode(bytes)
      .replaceAll('\r\n', '\n');
  } catch {
    throw new Error(`${file.name} is not valid ${encoding}; choose its file encoding`);
  }
}

function parse(text: string, name: string): Input {
  try {
    switch (formatOf(name, text)) {
      case 'csv':
        return readCsv(text, name);
      case 'json':
        return readJsonDocument(text, name);
      case 'hcl':
        return readDocument(parseHcl(text), name);
      // A YAML parser would exceed the UI's size budget.
      case 'yaml':
        return invalidInput(name, 'import YAML with "proconsul apply"');
    }
  } catch (error) {
    return invalidInput(name, messageOf(error));
  }
}
