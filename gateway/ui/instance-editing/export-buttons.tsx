/** Downloads instances in the formats that the import page and `proconsul apply` read. */

import { obstacleOf } from '../../../shared/apply/plan.ts';
import type { RegisteredInstance } from '../../../shared/apply/registry.ts';
import { writeCsv } from '../../../shared/apply/tables/csv.ts';
import { fileForm } from '../../../shared/instances/canonical-definition.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { download } from '../components/download.ts';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';

export function ExportButtons({ instances }: { instances: readonly RegisteredInstance[] }) {
  const { announce, clock, confirm } = useScope();
  const exportAs = (fileName: string, write: (definitions: readonly ServiceDefinition[]) => string): void => {
    const definitions = instances.flatMap((instance) =>
      obstacleOf(instance) === undefined ? instance.Definition : [],
    );
    const act = (): void => {
      download(clock, fileName, write(definitions));
      announce(`Exported ${pluralize(definitions.length, 'instance')}`);
    };
    if (definitions.length === instances.length) act();
    else
      confirm({
        title: `Export ${definitions.length} of ${pluralize(instances.length, 'instance')}?`,
        text: `The others could not be imported again. For example: ${instances.map(obstacleOf).find(Boolean)}`,
        verb: 'Export',
        act,
      });
  };
  return (
    <>
      <button type="button" onClick={() => exportAs('instances.csv', writeCsv)}>
        Export CSV
      </button>
      <button type="button" onClick={() => exportAs('instances.json', writeJson)}>
        Export JSON
      </button>
    </>
  );
}

function writeJson(definitions: readonly ServiceDefinition[]): string {
  return `${JSON.stringify({ services: definitions.map(fileForm) }, undefined, 2)}\n`;
}
