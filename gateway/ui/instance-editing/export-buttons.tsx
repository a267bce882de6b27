/** Downloads instances in the formats that the import page and `proconsul apply` read. */

import { obstacleOf } from '../../../shared/apply/plan.ts';
import type { RegisteredInstance } from '../../../shared/apply/registry.ts';
import { writeCsv } from '../../../shared/apply/tables/csv.ts';
import { fileForm } from '../../../shared/instances/canonical-definition.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { ConfirmButton } from '../components/confirmation.tsx';
import { download } from '../components/download.ts';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';

export function ExportButtons({ instances }: { instances: readonly RegisteredInstance[] }) {
  const { announce, clock } = useScope();
  const definitions = instances.flatMap((instance) =>
    obstacleOf(instance) === undefined ? instance.Definition : [],
  );
  return Object.entries({ CSV: writeCsv, JSON: writeJson }).map(([format, write]) => {
    const act = (): void => {
      download(clock, `instances.${format.toLowerCase()}`, write(definitions));
      announce(`Exported ${pluralize(definitions.length, 'instance')}`);
    };
    return definitions.length === instances.length ? (
      <button key={format} type="button" onClick={act}>
        Export {format}
      </button>
    ) : (
      <ConfirmButton
        key={format}
        class=""
        label={`Export ${format}`}
        title={`Export ${definitions.length} of ${pluralize(instances.length, 'instance')}?`}
        text={`The others could not be imported again. For example: ${instances.map(obstacleOf).find(Boolean)}`}
        verb="Export"
        act={act}
      />
    );
  });
}

function writeJson(definitions: readonly ServiceDefinition[]): string {
  return `${JSON.stringify({ services: definitions.map(fileForm) }, undefined, 2)}\n`;
}
