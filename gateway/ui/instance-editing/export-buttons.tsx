/** Downloads instances in the formats that the import page and `proconsul apply` read. */

import { obstacleOf } from '../../../shared/apply/plan.ts';
import type { RegisteredInstance } from '../../../shared/apply/registry.ts';
import { writeCsv } from '../../../shared/apply/tables/csv.ts';
import { fileForm } from '../../../shared/instances/canonical-definition.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { pluralize } from '../format.ts';
import { useScope } from '../scope.ts';

/** Browsers read the URL after the click has returned. */
const URL_LIFETIME_MS = 60_000;

export function ExportButtons({ instances }: { instances: readonly RegisteredInstance[] }) {
  const { announce, clock, confirm } = useScope();
  const download = (fileName: string, write: (definitions: readonly ServiceDefinition[]) => string): void => {
    const definitions = instances.flatMap((instance) =>
      obstacleOf(instance) === undefined ? instance.Definition : [],
    );
    const act = (): void => {
      const href = URL.createObjectURL(new Blob([write(definitions)]));
      Object.assign(document.createElement('a'), { href, download: fileName }).click();
      clock.setTimer(URL_LIFETIME_MS, () => URL.revokeObjectURL(href));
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
      <button type="button" onClick={() => download('instances.csv', writeCsv)}>
        Export CSV
      </button>
      <button type="button" onClick={() => download('instances.json', writeJson)}>
        Export JSON
      </button>
    </>
  );
}

function writeJson(definitions: readonly ServiceDefinition[]): string {
  return `${JSON.stringify({ services: definitions.map(fileForm) }, undefined, 2)}\n`;
}
