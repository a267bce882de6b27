/** Converts the hosts of an Ansible inventory to instances of one service. */

import { EXPECTED_ADDRESS, isHost } from '../../instances/address.ts';
import { isLocalAddress } from '../../instances/local-checks.ts';
import { lineFinder, MAX_VALUES, TOO_MANY_VALUES } from '../documents/node.ts';
import { emptyInput, type Input, LimitError, NEEDS_SERVICE, nameOfFile } from '../input.ts';
import { EMPTY_ROW, formatTags, rowId } from '../row.ts';
import type { Table, TableRow } from '../tables/cells.ts';
import { isNetwork, NETWORK_PROBLEM, withoutPrefixLength } from '../tables/content.ts';
import { selectedRows, type TableOptions } from '../tables/options.ts';
import { withCheck } from '../tables/read-row.ts';
import { SKIPPED_ON_REQUEST } from '../tables/sections.ts';
import { inventoryHosts } from './inventory-hosts.ts';

/** The lines other than comments, as rows of one cell that `skippedRows` can select. @throws LimitError */
export function inventoryLines(content: string): TableRow[] {
  const text = content.replace(/\r\n?/g, '\n');
  const lineAt = lineFinder(text);
  const rows: TableRow[] = [];
  for (const { 0: line, index } of text.matchAll(/\S[^\n]*/g)) {
    if (/^[#;]/.test(line)) continue;
    if (rows.push({ number: lineAt(index), cells: [line.trim()], isMarked: false }) > MAX_VALUES)
      throw new LimitError(TOO_MANY_VALUES);
  }
  return rows;
}

/** @throws DocumentError */
export function readInventory(lines: Table, options: TableOptions): Input {
  const { file, rows } = lines;
  const { port = '', check, registered, skippedRows = [] } = options;
  const input = emptyInput();
  const skipped = new Set(skippedRows.flatMap((selector) => selectedRows(selector, lines)));
  for (const { number } of skipped) input.skipped.push(`${file}, line ${number}: ${SKIPPED_ON_REQUEST}`);
  const service = options.service || nameOfFile(file);
  if (service === '') return { ...input, problems: [`${file}: ${NEEDS_SERVICE}`] };
  const ignoredPorts: string[] = [];
  for (const { name, line, address: written, sshPorts, groups } of inventoryHosts(
    rows.filter((row) => !skipped.has(row)),
  )) {
    const location = `${file}, line ${line}`;
    const address = withoutPrefixLength(written);
    // The ID has the inventory name, because several hosts may share an address.
    const named = { ...EMPTY_ROW, name: service, address: name, port };
    if (name.includes('=') || !isHost(address)) {
      const subject = written === name || name.includes('=') ? 'the first word' : 'its ansible_host';
      const problem = isNetwork(address)
        ? NETWORK_PROBLEM
        : `is not ${EXPECTED_ADDRESS}; templates are not evaluated`;
      input.problems.push(`${location}: ${subject} ${problem}`);
      input.unreadable.push({ id: rowId(named) });
      continue;
    }
    // A list of `host:port` under headings keeps the ports that it is registered with.
    const kept = [...sshPorts.keys()].filter((each) => registered?.owned({ ...named, port: each }));
    const ports = kept.length > 0 ? kept : [port];
    for (const [each, at] of sshPorts)
      if (each !== '22' && !ports.includes(each)) ignoredPorts.push(`${file}, line ${at}: ${each}`);
    if (isLocalAddress(address))
      input.warnings.push(
        `${location}: ${address} is the machine that runs Ansible, but checks and clients would connect to their own; set ansible_host, or add -skip-row ${sshPorts.size > 0 ? line : name}`,
      );
    const meta = written === name ? {} : { hostname: name };
    for (const instance of ports.map((each) => ({ ...named, port: each }))) {
      const plain = { ...instance, id: rowId(instance), address, tags: formatTags(groups), meta };
      const row = check ? withCheck(plain, check, '') : plain;
      if (typeof row === 'string') input.problems.push(location + row);
      else input.services.push({ location, row });
    }
  }
  if (input.services.some((each) => 'row' in each && each.row.port === ''))
    input.warnings.push(
      `${file}: no port, because an inventory has only SSH ports; to set one, add -port NUMBER`,
    );
  else if (ignoredPorts.length > 0)
    input.warnings.push(
      `${ignoredPorts[0]} is taken for an SSH port and ignored${ignoredPorts.length > 1 ? `, like ${ignoredPorts.length - 1} more` : ''}; list service ports in a .csv file`,
    );
  return input;
}
