/** Downloads instances in the formats that the import page and `proconsul apply` read. */

import { useState } from 'preact/hooks';
import { obstacleOf } from '../../../shared/apply/plan.ts';
import type { RegisteredInstance } from '../../../shared/apply/registry.ts';
import { definitionOfRow, rowOf } from '../../../shared/apply/row.ts';
import { writeCsv } from '../../../shared/apply/tables/csv.ts';
import { changedFields, fileForm, idOf, ownerOf } from '../../../shared/instances/canonical-definition.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { Confirmation } from '../components/confirmation.tsx';
import { download } from '../components/download.ts';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';

const FORMATS = { CSV: writeCsv, JSON: writeJson };

interface Export {
  readonly format: keyof typeof FORMATS;
  readonly definitions: readonly ServiceDefinition[];
  /** What the file lacks. */
  readonly warnings: readonly string[];
}

export function ExportButtons({ instances }: { instances: readonly RegisteredInstance[] }) {
  const { announce, clock } = useScope();
  const [incomplete, setIncomplete] = useState<Export>();
  const save = ({ definitions, format }: Export): void => {
    download(clock, `instances.${format.toLowerCase()}`, FORMATS[format](definitions));
    announce(`Exported ${pluralize(definitions.length, 'instance')}`);
  };
  const start = (format: Export['format']): void => {
    const planned = exportOf(format, instances);
    (planned.warnings.length > 0 ? setIncomplete : save)(planned);
  };
  return (
    <>
      {(['CSV', 'JSON'] as const).map((format) => (
        <button key={format} type="button" onClick={() => start(format)}>
          Export {format}
        </button>
      ))}
      {incomplete && (
        <Confirmation
          title={`Export ${pluralize(incomplete.definitions.length, 'instance')}?`}
          text="An import of this file will not restore everything."
          warnings={incomplete.warnings}
          verb="Export"
          act={() => save(incomplete)}
          close={() => setIncomplete(undefined)}
        />
      )}
    </>
  );
}

function exportOf(format: Export['format'], instances: readonly RegisteredInstance[]): Export {
  const definitions = instances.flatMap((each) => (obstacleOf(each) === undefined ? each.Definition : []));
  const omitted = instances.length - definitions.length;
  const owned = definitions.filter(ownerOf).length;
  const cut =
    format === 'CSV'
      ? definitions
          .map((each) => ({ id: idOf(each), fields: lostInRow(each) }))
          .filter(({ fields }) => fields.length > 0)
      : [];
  const fields = new Intl.ListFormat('en-GB').format(new Set(cut.flatMap((each) => each.fields)));
  const warnings = [
    omitted > 0 &&
      `It omits ${pluralize(omitted, 'instance')} that could not be imported again. For example: ${instances.map(obstacleOf).find(Boolean)}`,
    cut.length > 0 &&
      `CSV cannot hold all the ${fields} of ${pluralize(cut.length, 'instance')}, such as ${cut[0]?.id}. Export JSON to keep them.`,
    owned > 0 &&
      `It omits the owner of ${pluralize(owned, 'instance')}, which only proconsul apply -owner sets.`,
  ];
  return { format, definitions, warnings: warnings.filter((each) => each !== false) };
}

/** The fields that differ once the definition is read back from its row. Cells are trimmed, and an empty one is unset. */
function lostInRow(definition: ServiceDefinition): string[] {
  const row = rowOf(definition);
  const meta = Object.fromEntries(
    Object.entries(row.meta).filter(([, value]) => value !== '' && value === value.trim()),
  );
  return changedFields(definition, definitionOfRow({ ...row, meta })).map(({ path }) =>
    path.replace(/\..*/s, ''),
  );
}

function writeJson(definitions: readonly ServiceDefinition[]): string {
  return `${JSON.stringify({ services: definitions.map(fileForm) }, undefined, 2)}\n`;
}
