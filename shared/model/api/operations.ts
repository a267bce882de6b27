/** The table of all HTTP API operations. It drives both the agent's routing and the OpenAPI document. */

import { UPGRADE_PATH, UPGRADE_PROTOCOL } from '../../wire/http.ts';
import { Holders } from '../floating.ts';
import { anything, bool, listOf, mapOf, struct, text } from '../shape.ts';
import { Lock, NodeInfo, ServiceSummary } from '../ui.ts';
import { ACL_OPERATIONS } from './acl-operations.ts';
import { AGENT_OPERATIONS } from './agent-operations.ts';
import { MESH_OPERATIONS } from './mesh-operations.ts';
import { get, MISSING, put, READ } from './operation.ts';
import { OPERATOR_OPERATIONS } from './operator-operations.ts';
import { SERVER_OPERATIONS } from './server-operations.ts';

export const INTERNAL_OPERATIONS = {
  internalNodeInfos: get('/v1/internal/ui/nodes', 'Nodes with everything on them.', listOf(NodeInfo), [
    ...READ,
    'filter',
  ]),
  internalNodeInfo: get('/v1/internal/ui/node/{node}', 'One node with everything on it.', NodeInfo, READ, {
    otherwise: MISSING,
  }),
  internalUiServices: get('/v1/internal/ui/services', 'Services in numbers.', listOf(ServiceSummary), [
    ...READ,
    'filter',
  ]),
  internalUiGatewayServices: get(
    '/v1/internal/ui/gateway-services-nodes/{gateway}',
    'Services behind a mesh gateway in numbers.',
    listOf(ServiceSummary),
    READ,
  ),
  internalUiLocks: get('/v1/internal/ui/locks', 'Keys that sessions hold.', listOf(Lock), READ),
  internalPool: get(
    '/v1/internal/proconsul/pool',
    'How a gateway follows the pool.',
    listOf(
      struct('', {
        node: text(),
        id: text(),
        role: text(),
        status: text(),
        isSuspect: bool('Alive, but it gives no answer.'),
        version: text(),
        httpAddress: text(),
        httpsAddress: text(),
        isLeader: bool(),
      }),
    ),
  ),
  internalServiceHolders: get(
    '/v1/internal/proconsul/holders/service/{serviceId}',
    'Which nodes have a service of this ID.',
    Holders,
    READ,
  ),
  internalCheckHolders: get(
    '/v1/internal/proconsul/holders/check/{check}',
    'Which nodes have a check of this ID.',
    Holders,
    READ,
  ),
  internalMux: get(
    UPGRADE_PATH,
    'Where a gateway turns a connection into a multiplexed one; any other request is answered with 426.',
    undefined,
    [],
    {
      otherwise: {
        101: 'The connection goes on in frames.',
        426: `The request lacks \`Upgrade: ${UPGRADE_PROTOCOL}\`.`,
      },
    },
  ),
  internalWriteSession: put(
    '/v1/internal/proconsul/write-session',
    'Opens a session in which a gateway numbers its writes.',
    struct('', { ID: text() }),
  ),
  openApi: get('/openapi.json', 'This description.', mapOf(anything())),
};

/** The operations that agents serve and gateways proxy. */
export const OPERATIONS = {
  ...AGENT_OPERATIONS,
  ...SERVER_OPERATIONS,
  ...OPERATOR_OPERATIONS,
  ...INTERNAL_OPERATIONS,
  ...ACL_OPERATIONS,
  ...MESH_OPERATIONS,
};
