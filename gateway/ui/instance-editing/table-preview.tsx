/** Shows the rows of an imported table, with a selector above each column for the field that it fills. */

import { useState } from 'preact/hooks';
import { COLUMNS } from '../../../shared/apply/row.ts';
import type { Table } from '../../../shared/apply/tables/cells.ts';
import type { Layout, TableOptions } from '../../../shared/apply/tables/layout.ts';
import { TextField } from './fields.tsx';

const PAGE_ROWS = 10;

interface TablePreviewProps {
  readonly table: Table;
  readonly layout: Layout;
  readonly options: TableOptions;
  readonly change: (options: TableOptions) => void;
}

export function TablePreview({ table, layout: { headerRow, columns }, options, change }: TablePreviewProps) {
  const [limit, setLimit] = useState(PAGE_ROWS);
  const rows = table.rows.filter(({ number }) => number > headerRow);
  const field = (name: 'service' | 'port', label: string) => (
    <TextField
      label={label}
      name={name}
      value={options[name] ?? ''}
      change={(value) => change({ ...options, [name]: value })}
    />
  );
  return (
    <section class="card instance-form table-preview" aria-label={table.name}>
      <h2>{table.name}</h2>
      <div class="field-row">
        {field('service', 'Default service name')}
        {field('port', 'Default port')}
        <TextField
          label="Header row (0 for none)"
          name="header"
          placeholder={String(headerRow)}
          value={String(options.headerRow ?? '')}
          change={(text) => change({ ...options, headerRow: /^\d+$/.test(text) ? Number(text) : undefined })}
        />
      </div>
      <div class="scroll">
        <table>
          <thead>
            <tr>
              <th scope="col">Row</th>
              {columns.map(({ title, field, metaField }, at) => (
                <th key={at} scope="col">
                  <select
                    name={`column-${at + 1}`}
                    aria-label={`Field of ${title || `column ${at + 1}`}`}
                    value={field}
                    onChange={(event) =>
                      change({
                        ...options,
                        columns: { ...options.columns, [at + 1]: event.currentTarget.value },
                      })
                    }
                  >
                    {[...new Set([field, ...COLUMNS, metaField, 'ignore'])].map((each) => (
                      <option key={each} value={each}>
                        {each || 'Choose'}
                      </option>
                    ))}
                  </select>
                  {title || `Column ${at + 1}`}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, limit).map(({ number, cells, isMarked }) => (
              <tr key={number}>
                <th scope="row">{number}</th>
                {columns.map(({ field }, at) => (
                  <td key={at} class={isMarked || field === 'ignore' ? 'quiet' : ''}>
                    {cells[at]}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length > limit && (
        <p class="more">
          <button type="button" onClick={() => setLimit(limit * 5)}>
            Show more of {rows.length} rows
          </button>
        </p>
      )}
    </section>
  );
}
