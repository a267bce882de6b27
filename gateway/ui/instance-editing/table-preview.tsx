/** Shows the rows of an imported table, with a selector for each column's field and a checkbox for each row. */

import { useState } from 'preact/hooks';
import { COLUMNS } from '../../../shared/apply/row.ts';
import type { Table, TableRow } from '../../../shared/apply/tables/cells.ts';
import type { Layout, SectionLayout } from '../../../shared/apply/tables/layout.ts';
import type { TableOptions } from '../../../shared/apply/tables/options.ts';
import { SelectField, TextField } from './fields.tsx';

const PAGE_ROWS = 10;
/** The end of a table is always shown, because totals and notes are there. */
const LAST_ROWS = 3;
const MAX_SECTIONS = 20;
const PROTOCOLS = ['tcp', 'http', 'https'] as const;

interface OptionsProps {
  readonly options: TableOptions;
  readonly change: (options: TableOptions) => void;
}

export function TablePreview({ table, layout, ...props }: OptionsProps & { table: Table; layout: Layout }) {
  const { options, change } = props;
  const { sections, strays } = layout;
  const { check, skippedRows = [] } = options;
  const field = (name: 'service' | 'port', label: string) => (
    <TextField
      label={label}
      name={name}
      value={options[name] ?? ''}
      change={(value) => change({ ...options, [name]: value })}
    />
  );
  const checkbox = (name: 'allowsAgentAddress' | 'allowsCredentials', label: string) => (
    <label>
      <input
        type="checkbox"
        name={name}
        checked={options[name] === true}
        onChange={(event) => change({ ...options, [name]: event.currentTarget.checked })}
      />
      {label}
    </label>
  );
  const unchecked = table.rows.filter(({ number }) => skippedRows.includes(String(number)));
  const outsiders = Map.groupBy(
    [...strays, ...unchecked],
    ({ number }) => sections.findLast(({ headerRow }) => headerRow < number) ?? sections[0],
  );
  return (
    <section class="card instance-form table-preview selectable" aria-label={table.name}>
      <h2>{table.name}</h2>
      <div class="field-row">
        {field('service', 'Default service name')}
        {field('port', 'Default port')}
        <TextField
          label="Header row (0 for none)"
          name="header"
          placeholder={String(sections[0]?.headerRow ?? 0)}
          value={String(options.headerRow ?? '')}
          change={(text) => change({ ...options, headerRow: /^\d+$/.test(text) ? Number(text) : undefined })}
        />
        <SelectField
          label="Check each row's address and port"
          name="check"
          value={check?.protocol ?? ''}
          options={[['', 'No new check'], ...PROTOCOLS.map((each) => [each, each.toUpperCase()] as const)]}
          change={(value) => {
            const protocol = PROTOCOLS.find((each) => each === value);
            change({ ...options, check: protocol && { protocol, path: check?.path ?? '' } });
          }}
        />
        {check && check.protocol !== 'tcp' && (
          <TextField
            label="Check path"
            name="path"
            placeholder="/"
            value={check.path}
            change={(path) => change({ ...options, check: { ...check, path: path.replace(/^[^/]/, '/$&') } })}
          />
        )}
      </div>
      <div class="actions">
        {checkbox('allowsAgentAddress', "Give rows without an address their agent's address")}
        {sections.some(({ columns }) => columns.some(({ isCredential }) => isCredential)) &&
          checkbox('allowsCredentials', 'Allow storing credentials')}
      </div>
      {sections.slice(0, MAX_SECTIONS).map((section) => (
        <SectionPreview
          key={section.headerRow}
          section={section}
          rows={[...section.rows, ...(outsiders.get(section) ?? [])].sort((a, b) => a.number - b.number)}
          {...props}
        />
      ))}
      {sections.length > MAX_SECTIONS && <p>… and {sections.length - MAX_SECTIONS} more tables</p>}
      {sections.length === 0 && unchecked.length > 0 && (
        <p>
          <button type="button" onClick={() => change({ ...options, skippedRows: [] })}>
            Include all rows
          </button>
        </p>
      )}
    </section>
  );
}

function SectionPreview({
  section: { headerRow, columns },
  rows,
  options,
  change,
}: OptionsProps & { section: SectionLayout; rows: readonly TableRow[] }) {
  const [limit, setLimit] = useState(PAGE_ROWS);
  const { skippedRows = [] } = options;
  const omitted = rows.length - limit - LAST_ROWS;
  const shownRow = ({ number, cells }: TableRow) => {
    const selector = String(number);
    const isSkipped = skippedRows.includes(selector);
    const toggled = isSkipped ? skippedRows.filter((each) => each !== selector) : [...skippedRows, selector];
    return (
      <tr key={number}>
        <th scope="row">
          <input
            type="checkbox"
            aria-label={`Import row ${number}`}
            checked={!isSkipped}
            onChange={() => change({ ...options, skippedRows: toggled })}
          />
          {number}
        </th>
        {columns.map(({ field, title }, at) => (
          <td key={at} data-title={title || field} class={isSkipped || field === 'ignore' ? 'quiet' : ''}>
            {cells[at]}
          </td>
        ))}
      </tr>
    );
  };
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            <th scope="col">Row</th>
            {columns.map(({ number, title, field, basis, metaField, isCredential }) => (
              <th key={number} scope="col">
                <select
                  name={`column-${number}`}
                  aria-label={`Field of ${title || `column ${number}`}`}
                  value={field}
                  onChange={(event) =>
                    change({
                      ...options,
                      columns: { ...options.columns, [`${headerRow}:${number}`]: event.currentTarget.value },
                    })
                  }
                >
                  {[...new Set([field, ...COLUMNS, metaField, 'ignore'])].map((each) => (
                    <option key={each} value={each}>
                      {each || 'Choose'}
                    </option>
                  ))}
                </select>
                {title || `Column ${number}`} {basis === 'guess' && <span class="kind">guessed</span>}
                {isCredential && <span class="kind">credential</span>}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {(omitted > 0 ? rows.slice(0, limit) : rows).map(shownRow)}
          {omitted > 0 && (
            <tr>
              <td colSpan={columns.length + 1}>
                <button type="button" onClick={() => setLimit(limit * 5)}>
                  Show more of {rows.length} rows
                </button>
              </td>
            </tr>
          )}
          {omitted > 0 && rows.slice(-LAST_ROWS).map(shownRow)}
        </tbody>
      </table>
    </div>
  );
}
