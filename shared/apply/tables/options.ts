/** Options for reading a table: the flags of `apply`, or the fields of the UI's preview. */

import type { Registered } from '../registered.ts';
import { firstCell, type Table, type TableRow } from './cells.ts';

export interface TableOptions {
  /** For rows without a service name. */
  readonly service?: string;
  /** For rows without a port. */
  readonly port?: string;
  /** Fields by column title, by column number from 1, or by `HEADER_ROW:NUMBER` for one table of several. */
  readonly columns?: Readonly<Record<string, string>>;
  /**
   * The handling of columns that are neither recognized nor mapped. By default they are refused. `guess` is for a
   * preview with selectors: it keeps titled columns as Meta, unless they look like an address, a port or a credential.
   */
  readonly otherColumns?: 'meta' | 'ignore' | 'guess' | undefined;
  /** Counted from 1; 0 if there is no header. By default it is detected. */
  readonly headerRow?: number | undefined;
  /** Selectors for `selectedRows`. */
  readonly skippedRows?: readonly string[];
  /** A check of each row's own address and port. */
  readonly check?: RowCheck | undefined;
  readonly allowsAgentAddress?: boolean;
  readonly allowsCredentials?: boolean;
  /** Rows keep the layout and the values with which they are registered. */
  readonly registered?: Registered | undefined;
  /** Replaces the guess of the address column. Counted from 1; 0 for none. */
  readonly addressColumn?: number;
  /** Turns off the detection of further headers. */
  readonly hasOneHeader?: boolean;
}

export interface RowCheck {
  readonly protocol: 'tcp' | 'http' | 'https';
  /** '' or a path that starts with a slash. */
  readonly path: string;
}

/** Titles in options match regardless of case and spacing. */
export function columnKey(title: string): string {
  return title.toLowerCase().replace(/\s+/g, ' ').trim();
}

/** Matches `7`, `7-9` and `hosts.csv:7`. */
export const ROW_NUMBERS = /^(?:(.+\.\w+):)?(\d+)(?:-(\d+))?$/;

/** @param selector row numbers, or the text of a row's first filled cell. `Total` also selects `Total: 50` */
export function selectedRows(selector: string, { file, rows }: Table): TableRow[] {
  const [, name, first, last = first] = ROW_NUMBERS.exec(selector) ?? [];
  if (first === undefined) {
    const wanted = columnKey(selector);
    return rows.filter((row) => {
      const text = columnKey(firstCell(row));
      return (
        text === wanted || (text.startsWith(wanted) && /^(：|:(?!\d)| )/.test(text.slice(wanted.length)))
      );
    });
  }
  if (name !== undefined && !`/${file}`.replaceAll('\\', '/').endsWith(`/${name.replaceAll('\\', '/')}`))
    return [];
  return rows.filter(({ number }) => number >= Number(first) && number <= Number(last));
}
