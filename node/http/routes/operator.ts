/** `/v1/operator/*`, `/v1/status/*` and other operator routes. */

import { badRequest } from '../../../shared/errors.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { OPERATOR_OPERATIONS } from '../../../shared/model/api/operator-operations.ts';
import {
  operatorLoad,
  operatorRaftConfiguration,
  operatorRaftRemovePeer,
  operatorTransferLeader,
  operatorUsage,
  statusLeader,
  statusPeers,
} from '../../rpc/endpoints.ts';
import { DISCOVERY, NO_META, serveRead, serveValue } from '../read.ts';
import { EMPTY_OK, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import type { Handlers } from '../router.ts';
import { autopilotHandlers } from './autopilot.ts';
import { leaderList } from './consumers.ts';
import { debugHandlers } from './debug.ts';
import { keyringHandlers } from './keyring.ts';
import { write } from './parts.ts';
import { snapshotHandlers } from './snapshot.ts';
import { identityHeader } from './virtual-agent.ts';

export const operatorHandlers: Handlers<keyof typeof OPERATOR_OPERATIONS> = {
  operatorLoad: (request) => leaderList(request, operatorLoad, {}),
  operatorUsage: (request) =>
    serveValue(request, operatorUsage, {}, DISCOVERY, (usage, headers, meta) => {
      const { query, context } = request;
      const body = {
        Usage: { [request.datacenter() || context.config.datacenter]: usage },
        Index: meta.index,
        LastContact: meta.lastContactMs * NS_PER_MS,
        KnownLeader: meta.knownLeader,
        ConsistencyLevel: query.has('stale') ? 'stale' : query.has('consistent') ? 'consistent' : 'leader',
        NotModified: false,
        Backend: 0,
        ResultsFilteredByACLs: false,
      };
      return jsonReply(body, request.isPretty, headers);
    }),
  operatorRaft: (request) => serveRead(request, operatorRaftConfiguration, {}, NO_META),
  operatorRaftRemove: removePeer,
  operatorTransferLeader: async (request) => {
    await write(request, operatorTransferLeader, { id: request.query.text('id') });
    return jsonReply({ Success: true }, request.isPretty);
  },
  // Any server handles these without forwarding to the leader.
  async statusLeader(request) {
    const reply = await serveRead(request, statusLeader, {}, NO_META);
    // For a gateway whose token may not list the agents.
    return request.query.has('identify')
      ? { ...reply, headers: [...reply.headers, ...identityHeader(request)] }
      : reply;
  },
  statusPeers: (request) => serveRead(request, statusPeers, {}, NO_META),
  ...autopilotHandlers,
  ...keyringHandlers,
  ...snapshotHandlers,
  ...debugHandlers,
};

async function removePeer(request: HttpRequest): Promise<Reply> {
  const id = request.query.text('id');
  const address = request.query.text('address');
  if (id === '' && address === '')
    throw badRequest(
      "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove",
    );
  if (id !== '' && address !== '') throw badRequest('Must specify only one of ?id or ?address');
  await write(request, operatorRaftRemovePeer, { id, address });
  return EMPTY_OK;
}
