/** Routes for gateways, the web UI and tooling: `/v1/internal/*` and `/openapi.json`. */

import { ANCESTORS_HEADER, CLUSTER_HEADER } from '../../../shared/cluster-identity.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { SHARED_CHECK_HEADER } from '../../../shared/http/virtual-agent.ts';
import { openApiDocument } from '../../../shared/model/api/openapi.ts';
import { type INTERNAL_OPERATIONS, OPERATIONS } from '../../../shared/model/api/operations.ts';
import { GatewayStatus } from '../../../shared/model/gateway-status.ts';
import { MemberReport } from '../../../shared/model/member-report.ts';
import { MigrationUpdate } from '../../../shared/model/migration.ts';
import { UPGRADE_PROTOCOL } from '../../../shared/wire/http.ts';
import {
  catalogDefinitions,
  catalogHolders,
  floatingFindings,
  floatingHostBound,
  gatewayStatus,
  internalGatewayServiceSummary,
  internalLocks,
  internalNodeDump,
  internalNodeInfo,
  internalOutages,
  internalRetirements,
  internalServiceSummary,
  internalUnknownHealth,
  memberConditions,
  memberReport,
  migrationGet,
  migrationLedger,
  migrationUpdate,
  operatorClocks,
  virtualAgentConflicts,
  writeSessionOpen,
} from '../../rpc/endpoints.ts';
import { filterByAcl } from '../authorize.ts';
import { noteGateway } from '../lookups.ts';
import { PLAIN_READ, type ServeStyle, serveRead, serveValue } from '../read.ts';
import { jsonReply, NOT_FOUND, type Reply, rawJsonReply, textReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import type { Handlers } from '../router.ts';
import { batch } from './batch.ts';
import { leaderList, relayReport } from './consumers.ts';
import {
  decodeBody,
  decodeBytes,
  gatewayReportOf,
  requiredPathParameter,
  withoutNamespaces,
  write,
} from './parts.ts';
import { identityHeader } from './virtual-agent.ts';

/** The UI falls back to stale data while there is no leader. */
const UI_READ: ServeStyle = { ...PLAIN_READ, staleWithoutLeader: true };

/** Room for the names in a migration update, beside one value of the maximum size in base64. */
const MIGRATION_OVERHEAD_BYTES = 1024 * 1024;

export const internalHandlers: Handlers<keyof typeof INTERNAL_OPERATIONS> = {
  ...withoutNamespaces({
    internalNodeInfos: (request) =>
      serveRead(request, internalNodeDump, { filter: request.query.text('filter') }, UI_READ),
    internalNodeInfo: (request) => {
      const node = requiredPathParameter(request, 'Missing node name');
      return serveValue(request, internalNodeInfo, { node }, UI_READ, ([found], headers) =>
        found === undefined ? NOT_FOUND : jsonReply(found, request.isPretty, headers),
      );
    },
    internalUiServices: (request) =>
      serveRead(request, internalServiceSummary, { filter: request.query.text('filter') }, UI_READ),
    internalUiGatewayServices: (request) => {
      const gateway = requiredPathParameter(request, 'Missing gateway name');
      return serveRead(request, internalGatewayServiceSummary, { gateway }, UI_READ);
    },
    internalUiOutages: (request) => serveRead(request, internalOutages, {}, UI_READ),
    internalUiUnknownHealth: (request) => serveRead(request, internalUnknownHealth, {}, UI_READ),
    internalUiRetirements: (request) => leaderList(request, internalRetirements, {}),
    internalUiLocks: (request) => serveRead(request, internalLocks, {}, UI_READ),
  }),
  internalPool: async (request) => {
    const { agent, lookups } = request.context.dependencies;
    const report = gatewayReportOf(request);
    if (report !== undefined) agent.reportGateway(report, request.token());
    if (lookups !== undefined) noteGateway(lookups, request, report?.name);
    const pool = await agent.pool();
    const { headers, items } = await filterByAcl(request, 'internalPool', pool);
    const cluster = agent.cluster?.greeting().cluster;
    const ancestors = agent.cluster?.ancestors();
    const shared = agent.sharedCheckIndex?.();
    return jsonReply(items, request.isPretty, [
      ...headers,
      ...identityHeader(request),
      ...(cluster === undefined ? [] : [CLUSTER_HEADER, cluster]),
      ...(ancestors === undefined ? [] : [ANCESTORS_HEADER, JSON.stringify(ancestors)]),
      ...(shared === undefined ? [] : [SHARED_CHECK_HEADER, `${shared}`]),
    ]);
  },
  internalHostBound: (request) => serveRead(request, floatingHostBound, {}, PLAIN_READ),
  internalBrokenLinks: (request) => serveRead(request, floatingFindings, {}, PLAIN_READ),
  internalIdConflicts: (request) => leaderList(request, virtualAgentConflicts, {}),
  internalClocks: (request) => leaderList(request, operatorClocks, {}),
  internalConditions: (request) => leaderList(request, memberConditions, {}),
  internalMemberReport: async (request) =>
    relayReport(request, memberReport, {
      source: 'gateway',
      report: await decodeBody(request, MemberReport),
    }),
  internalGatewayStatus: async (request) =>
    relayReport(request, gatewayStatus, await decodeBody(request, GatewayStatus)),
  internalMigration: (request) => serveRead(request, migrationGet, {}, PLAIN_READ),
  internalMigrationLedger: (request) => serveRead(request, migrationLedger, {}, PLAIN_READ),
  internalMigrationUpdate: async (request) => {
    const limit = 2 * request.context.config.kvMaxValueSize + MIGRATION_OVERHEAD_BYTES;
    const body = await request.body(limit, () => `Request body too large, max size: ${limit} bytes`);
    return jsonReply(
      await write(request, migrationUpdate, decodeBytes(body, MigrationUpdate)),
      request.isPretty,
    );
  },
  internalDefinitions: (request) => {
    const args = {
      id: request.query.text('service-id'),
      name: request.query.text('service-name'),
      ...(request.query.has('mistaken') && { isMistaken: true }),
    };
    return serveRead(request, catalogDefinitions, args, PLAIN_READ);
  },
  internalServiceHolders: (request) => holders(request, 'service'),
  internalCheckHolders: (request) => holders(request, 'check'),
  internalBatch: batch,
  // A valid upgrade request is handled before routing.
  internalMux: () =>
    textReply(426, `This path is for connections that upgrade to ${UPGRADE_PROTOCOL}.`, [
      'Upgrade',
      UPGRADE_PROTOCOL,
    ]),
  internalWriteSession: async (request) =>
    jsonReply({ ID: await write(request, writeSessionOpen, {}) }, request.isPretty),
  openApi: () => {
    // Rendered lazily, since most agents never serve it.
    rendered ??= Buffer.from(renderJson(openApiDocument(OPERATIONS), false));
    return rawJsonReply(rendered);
  },
};

let rendered: Buffer | undefined;

function holders(request: HttpRequest, kind: 'service' | 'check'): Promise<Reply> {
  const id = requiredPathParameter(request, `Missing ${kind} ID`);
  return serveRead(request, catalogHolders, { kind, id }, PLAIN_READ);
}
