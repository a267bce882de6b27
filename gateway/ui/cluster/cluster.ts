/** View models for the servers and members on the cluster page. */

import { byName, type Status } from '../format.ts';
import { type Fields, number, record, records, text } from '../model.ts';

export interface ServerRow {
  readonly id: string;
  readonly name: string;
  readonly address: string;
  readonly isLeader: boolean;
  readonly isVoter: boolean;
  readonly isHealthy: boolean;
  /** When the server's health last changed, in Unix milliseconds. */
  readonly sinceMs: number;
  readonly lastIndex: number;
  /** Replication lag in log entries. */
  readonly behind: number;
  /** Time since the last contact with the leader, as a Go duration. Empty if the server is unreachable. */
  readonly lastContact: string;
}

export interface ServersHealth {
  readonly servers: readonly ServerRow[];
  readonly term: number;
  /** How many more servers can fail without losing quorum. */
  readonly failureTolerance: number;
}

/** Parses a `/v1/operator/autopilot/health` response. The leader comes first. */
export function readServersHealth(json: unknown): ServersHealth {
  const report = record(json);
  const rows = records(report.Servers);
  const leader = rows.find(({ Leader }) => Leader === true) ?? {};
  const servers = rows
    .map((row) => readServer(row, number(leader.LastIndex)))
    .sort((a, b) => Number(b.isLeader) - Number(a.isLeader) || byName(a.name, b.name));
  return { servers, term: number(leader.LastTerm), failureTolerance: number(report.FailureTolerance) };
}

function readServer(row: Fields, leaderIndex: number): ServerRow {
  const lastIndex = number(row.LastIndex);
  const lastContact = text(row.LastContact);
  return {
    id: text(row.ID),
    name: text(row.Name) || text(row.Address),
    address: text(row.Address),
    isLeader: row.Leader === true,
    isVoter: row.Voter === true,
    isHealthy: row.Healthy === true,
    sinceMs: Date.parse(text(row.StableSince)) || 0,
    lastIndex,
    behind: Math.max(0, leaderIndex - lastIndex),
    lastContact: lastContact.startsWith('-') ? '' : lastContact.replace(/\.\d+/, ''),
  };
}

export interface Member {
  readonly name: string;
  readonly address: string;
  readonly port: number;
  /** `alive`, `leaving`, `left`, `failed` or `none`. */
  readonly state: string;
  readonly isServer: boolean;
  readonly version: string;
}

const STATES: Readonly<Record<number, string>> = { 1: 'alive', 2: 'leaving', 3: 'left', 4: 'failed' };

/**
 * Parses a `/v1/agent/members` response. Failed members come first, then servers.
 *
 * @param pool the `/v1/internal/proconsul/pool` response, which has the Proconsul versions; without it, the
 * Consul version from the `build` tag is shown
 */
export function readMembers(json: unknown, pool: unknown): Member[] {
  const releases = new Map(records(pool).map((row) => [text(row.id), text(row.version)]));
  return records(json)
    .map((row): Member => {
      const tags = record(row.Tags);
      return {
        name: text(row.Name),
        address: text(row.Addr),
        port: number(row.Port),
        state: STATES[number(row.Status)] ?? 'none',
        isServer: text(tags.role) === 'consul',
        version: releases.get(text(tags.id)) || (text(tags.build).split(':')[0] ?? ''),
      };
    })
    .sort(
      (a, b) =>
        Number(b.state === 'failed') - Number(a.state === 'failed') ||
        Number(b.isServer) - Number(a.isServer) ||
        byName(a.name, b.name),
    );
}

export function memberStatus({ state }: Member): Status {
  if (state === 'failed') return 'critical';
  if (state === 'leaving') return 'warning';
  return state === 'alive' ? 'passing' : 'unchecked';
}

/**
 * Seconds until the agent's earliest certificate expiry, from `/v1/agent/metrics`. Undefined without
 * certificates.
 */
export function readCertificateExpiry(json: unknown): number | undefined {
  const gauges = records(record(json).Gauges);
  const gauge = gauges.find(({ Name }) => text(Name).endsWith('.agent.tls.cert.expiry'));
  return gauge && number(gauge.Value);
}
