/** The findings of `doctor`, most severe first. docs/reference/doctor.md is generated from this list. */

import {
  AGENTS_FAILED,
  CATALOG_MISMATCH,
  DESCRIPTORS_LOW,
  LATE_GOSSIP,
  LOG_LINES_LOST,
  SYNC_REFUSED,
  VERSIONS_DIFFER,
} from './agents.ts';
import { NO_BACKUP, OLD_BACKUP } from './backups.ts';
import { CERTIFICATE_ENDED, CERTIFICATE_ENDS, CONNECT_ROOT_ENDED } from './certificates.ts';
import { GATEWAY_SILENT, HEALTH_NOT_CURRENT, TOKEN_REJECTED } from './client-faults.ts';
import { CLOCKS_DIFFER, WRONG_CLOCK } from './clocks.ts';
import { CONSUMERS_DOWN, UNKNOWN_NAME } from './consumers.ts';
import { ACL_REPLICATION_STALLED, DATACENTER_FAILED } from './datacenters.ts';
import { CHECK_FAILED } from './failed-checks.ts';
import type { FindingKind } from './finding.ts';
import {
  CHECKS_DISAGREE,
  FLOATING_LOCALHOST_CHECK,
  FLOATING_WITHOUT_ADDRESS,
  GATEWAY_UNREACHABLE,
  LEADER_UNREACHABLE,
} from './floating.ts';
import { AGENT_NEVER_REACHED, GATEWAY_MISSING, GATEWAY_TOKEN_DENIED, HELD_REQUESTS } from './gateways.ts';
import { FOREIGN_CLUSTER, ORPHANED_SERVICES } from './identity.ts';
import { LARGE_SERVICES } from './large-services.ts';
import { CALLER_OVERLOAD } from './load.ts';
import { IMPORTER_STOPPED, KEYS_NOT_MOVED, LEFT_IN_CONSUL, MIGRATION_CONFLICT } from './migration.ts';
import { SERVICE_DOWN } from './outages.ts';
import { REGISTRATION_MISTAKE } from './registrations.ts';
import { BOOTSTRAP_LEFT_ON, DEV_MODE, HOSTNAMES_IN_METRICS, LEAVES_ON_STOP } from './risky-settings.ts';
import {
  ALLOWED_BY_DEFAULT,
  OPEN_API,
  OPEN_GOSSIP,
  OPEN_SERVERS,
  READABLE_TOKENS,
  SCRIPTS_FOR_EVERYBODY,
} from './security.ts';
import {
  CUT_OFF,
  EVEN_SERVERS,
  MIN_QUORUM_TOO_HIGH,
  NO_LEADER,
  NO_SERVERS,
  NO_SPARE_SERVER,
  REPLICA_DIVERGED,
  REPLICAS_DIFFER,
  SERVER_UNHEALTHY,
} from './servers.ts';
import { DISK_FILLING, DISK_FULL, DISK_STALLED, SLOW_DISK, STORAGE_QUOTA } from './storage.ts';
import { UNUSABLE_TEMPLATE } from './templates.ts';

const ALL: readonly FindingKind[] = [
  NO_SERVERS,
  NO_LEADER,
  CUT_OFF,
  REPLICAS_DIFFER,
  REPLICA_DIVERGED,
  DISK_FULL,
  DISK_STALLED,
  CERTIFICATE_ENDED,
  CONNECT_ROOT_ENDED,
  STORAGE_QUOTA,
  DESCRIPTORS_LOW,
  SERVER_UNHEALTHY,
  SYNC_REFUSED,
  DATACENTER_FAILED,
  ACL_REPLICATION_STALLED,
  TOKEN_REJECTED,
  GATEWAY_SILENT,
  HEALTH_NOT_CURRENT,
  GATEWAY_MISSING,
  IMPORTER_STOPPED,
  MIGRATION_CONFLICT,
  KEYS_NOT_MOVED,
  CHECKS_DISAGREE,
  GATEWAY_UNREACHABLE,
  LEADER_UNREACHABLE,
  ORPHANED_SERVICES,
  FOREIGN_CLUSTER,
  CATALOG_MISMATCH,
  UNUSABLE_TEMPLATE,
  CHECK_FAILED,
  SCRIPTS_FOR_EVERYBODY,
  OPEN_SERVERS,
  OPEN_API,
  NO_SPARE_SERVER,
  OPEN_GOSSIP,
  ALLOWED_BY_DEFAULT,
  READABLE_TOKENS,
  CERTIFICATE_ENDS,
  LOG_LINES_LOST,
  DISK_FILLING,
  SLOW_DISK,
  WRONG_CLOCK,
  CLOCKS_DIFFER,
  AGENTS_FAILED,
  FLOATING_WITHOUT_ADDRESS,
  FLOATING_LOCALHOST_CHECK,
  LATE_GOSSIP,
  VERSIONS_DIFFER,
  EVEN_SERVERS,
  DEV_MODE,
  BOOTSTRAP_LEFT_ON,
  LEAVES_ON_STOP,
  HOSTNAMES_IN_METRICS,
  CALLER_OVERLOAD,
  SERVICE_DOWN,
  LEFT_IN_CONSUL,
  GATEWAY_TOKEN_DENIED,
  AGENT_NEVER_REACHED,
  CONSUMERS_DOWN,
  UNKNOWN_NAME,
  HELD_REQUESTS,
  REGISTRATION_MISTAKE,
  LARGE_SERVICES,
  NO_BACKUP,
  OLD_BACKUP,
  MIN_QUORUM_TOO_HIGH,
];

export const FINDINGS = ALL.filter(({ severity }) => severity === 'problem');
export const WARNINGS = ALL.filter(({ severity }) => severity === 'warning');

/** Names that `-accept` ignores. */
export const REMOVED_FINDINGS = [
  'ambiguous-writes',
  'incompatible-release',
  'min-quorum',
  'no-outage-discovery',
  'no-ttl-resumption',
  'no-undo',
];
