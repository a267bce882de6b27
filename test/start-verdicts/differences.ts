/** The deliberate differences between the command lines that start Consul and Proconsul. */

import type { CommandLine } from './command-lines.ts';
import { STARTS } from './verdicts.ts';

export interface Verdicts {
  readonly line: CommandLine;
  readonly consul: string;
  readonly proconsul: string;
}

interface Difference {
  /** The start of its row in docs/reference/compatibility.md. */
  readonly row: string;
  readonly refusedBy: 'consul' | 'proconsul';
  readonly error: RegExp;
}

export const DIFFERENCES: readonly Difference[] = [
  {
    row: '`auto_config`, `connect.ca_provider`',
    refusedBy: 'proconsul',
    error: /unsupported security feature/,
  },
  {
    row: 'A collector or recursor with an empty or named port',
    refusedBy: 'proconsul',
    error: /want host:port|^DNS recursor "/,
  },
  {
    row: 'An unsupported `provider` in `retry_join`',
    refusedBy: 'proconsul',
    error: /provider ".*" is not supported/,
  },
  {
    row: 'A `domain` with an empty label',
    refusedBy: 'proconsul',
    error: /not a valid DNS domain|^alt_domain cannot start/,
  },
  {
    row: 'An invalid name in `response_headers`',
    refusedBy: 'proconsul',
    error: /Header name must be|Invalid URL$/,
  },
  { row: 'An empty TLS version', refusedBy: 'proconsul', error: /invalid TLS version/ },
  { row: 'An invalid `snapshot_agent` block', refusedBy: 'proconsul', error: /snapshot_agent\./ },
  { row: 'A negative `max_header_bytes`', refusedBy: 'proconsul', error: /max_header_bytes cannot be/ },
  {
    row: 'An IPv6 address in brackets',
    refusedBy: 'consul',
    error: /invalid ip address: \[|^bind_addr cannot be empty/,
  },
  {
    row: 'A `dogstatsd_addr` that does not resolve',
    refusedBy: 'consul',
    error: /failed to initialize telemetry/,
  },
  { row: 'An empty `check` in a service', refusedBy: 'consul', error: /check "": TTL must|'watches\[0\]'/ },
  { row: '`raft_protocol` other than 3', refusedBy: 'consul', error: /^raft_protocol version/ },
  {
    row: '`server_rejoin_age_max` below six hours',
    refusedBy: 'consul',
    error: /server_rejoin_age_max: duration/,
  },
];

export function isExplained(verdicts: Verdicts): boolean {
  return agree(verdicts) || differenceOf(verdicts) !== undefined;
}

export function differenceOf(verdicts: Verdicts): Difference | undefined {
  if (agree(verdicts)) return undefined;
  return DIFFERENCES.find(({ refusedBy, error }) => error.test(verdicts[refusedBy]));
}

function agree({ consul, proconsul }: Verdicts): boolean {
  return (consul === STARTS) === (proconsul === STARTS);
}
