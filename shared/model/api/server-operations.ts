/**
 * The operations that agents forward to servers: catalog, health, KV, sessions, queries, events and
 * coordinates.
 */

import {
  CatalogDeregistration,
  CatalogRegistration,
  HealthCheck,
  HealthEntry,
  Node,
  NodeWithServiceList,
  NodeWithServices,
  ServiceNode,
} from '../catalog.ts';
import { GatewayService } from '../config-entry.ts';
import { ConsumerList } from '../consumers.ts';
import { CoordinateUpdate, DatacenterCoordinates, NodeCoordinate } from '../coordinate.ts';
import { HistoryEntry, HistoryPage } from '../history.ts';
import { KvEntry } from '../kv.ts';
import { PreparedQuery, PreparedQueryDefinition, QueryExplanation, QueryResult } from '../prepared-query.ts';
import { anything, bool, listOf, mapOf, orNull, struct, text, unionOf } from '../schema.ts';
import { Session, SessionRequest } from '../session.ts';
import { TxnAnswer, TxnOperation } from '../txn.ts';
import { UndoItem, UndoStatus } from '../undo.ts';
import { EventEntry } from '../user-event.ts';
import { KV_VERSION_OPERATIONS } from './kv-version-operations.ts';
import {
  BYTES,
  CONSISTENCY,
  DISCOVERY,
  extension,
  FOLLOWABLE,
  get,
  INSTANCES,
  LISTING,
  MISSING,
  post,
  put,
  READ,
  remove,
  SERVICE_LOOKUP,
} from './operation.ts';

const CreatedId = struct(
  'The ID of the created object.',
  { ID: text('', { format: 'uuid' }) },
  { name: 'CreatedId' },
);
const texts = listOf(text());
/** Clients send `tag` with every instance query, so these operations must accept it. */
const TAG_IS_IGNORED = '`tag` is accepted and ignored.';

const HISTORY = [
  ...READ,
  'history-service',
  'history-node',
  'history-key',
  'history-kind',
  'history-since',
  'history-until',
  'history-limit',
] as const;

export const SERVER_OPERATIONS = {
  catalogRegister: put('/v1/catalog/register', 'key', 'Registers a node, a service and checks.', bool(), [], {
    body: CatalogRegistration,
  }),
  catalogDeregister: put(
    '/v1/catalog/deregister',
    'key',
    'Deregisters a service, a check or a node.',
    bool(),
    [],
    {
      body: CatalogDeregistration,
    },
  ),
  catalogDatacenters: get(
    '/v1/catalog/datacenters',
    'storable',
    'Known datacenters, the nearest first.',
    texts,
    ['cached'],
  ),
  catalogNodes: get('/v1/catalog/nodes', 'storable', 'All nodes.', listOf(Node), LISTING, FOLLOWABLE),
  catalogServices: get(
    '/v1/catalog/services',
    'storable',
    'Names of all services with their tags. `tag` selects those with an instance that has every given tag.',
    mapOf(texts),
    [...DISCOVERY, 'cached', 'node-meta', 'tag'],
    { ...FOLLOWABLE, listsServices: true },
  ),
  catalogService: get(
    '/v1/catalog/service/{service}',
    'storable',
    'Instances of a service.',
    listOf(ServiceNode),
    [...INSTANCES, 'tag'],
    SERVICE_LOOKUP,
  ),
  catalogConnect: get(
    '/v1/catalog/connect/{service}',
    'storable',
    `Mesh proxies of a service. ${TAG_IS_IGNORED}`,
    listOf(ServiceNode),
    [...INSTANCES, 'tag'],
    SERVICE_LOOKUP,
  ),
  catalogNode: get(
    '/v1/catalog/node/{node}',
    'storable',
    'A node and its services.',
    orNull(NodeWithServices),
    DISCOVERY,
    FOLLOWABLE,
  ),
  catalogNodeServices: get(
    '/v1/catalog/node-services/{node}',
    'storable',
    'A node and its services as a list.',
    NodeWithServiceList,
    DISCOVERY,
    FOLLOWABLE,
  ),
  catalogGatewayServices: get(
    '/v1/catalog/gateway-services/{gateway}',
    'storable',
    'Services behind a mesh gateway.',
    orNull(listOf(GatewayService)),
    [...READ, 'peer'],
  ),

  exportedServices: get(
    '/v1/exported-services',
    'storable',
    'The services exported to peers. Always empty.',
    listOf(anything()),
    READ,
  ),
  peerings: get('/v1/peerings', 'storable', 'The peerings. Always empty.', listOf(anything()), READ),

  healthNode: get(
    '/v1/health/node/{node}',
    'storable',
    'Checks of a node.',
    listOf(HealthCheck),
    DISCOVERY,
    FOLLOWABLE,
  ),
  healthChecks: get(
    '/v1/health/checks/{service}',
    'storable',
    'Checks of a service.',
    listOf(HealthCheck),
    LISTING,
    SERVICE_LOOKUP,
  ),
  healthState: get(
    '/v1/health/state/{state}',
    'storable',
    'Checks in a state.',
    listOf(HealthCheck),
    LISTING,
    FOLLOWABLE,
  ),
  healthService: get(
    '/v1/health/service/{service}',
    'storable',
    'Instances of a service with their checks.',
    listOf(HealthEntry),
    [...INSTANCES, 'tag'],
    SERVICE_LOOKUP,
  ),
  healthConnect: get(
    '/v1/health/connect/{service}',
    'storable',
    `Mesh proxies of a service with their checks. ${TAG_IS_IGNORED}`,
    listOf(HealthEntry),
    [...INSTANCES, 'tag'],
    SERVICE_LOOKUP,
  ),
  healthIngress: get(
    '/v1/health/ingress/{service}',
    'storable',
    `Ingress gateways of a service with their checks. ${TAG_IS_IGNORED}`,
    listOf(HealthEntry),
    [...INSTANCES, 'tag'],
    SERVICE_LOOKUP,
  ),

  kvGet: get(
    '/v1/kv/{key}',
    'storable',
    'Reads a key. `recurse` reads a prefix, `keys` lists key names, and `raw` returns only the value.',
    unionOf('', listOf(KvEntry), texts),
    [...READ, 'recurse', 'keys', 'separator', 'raw'],
    { ...FOLLOWABLE, otherwise: MISSING },
  ),
  kvPut: put(
    '/v1/kv/{key}',
    'key',
    'Writes a value. Returns `false` if the `cas`, `acquire` or `release` condition fails.',
    bool(),
    ['dc', 'flags', 'cas', 'acquire', 'release'],
    { body: BYTES, otherwise: { 413: 'The value is too large.' } },
  ),
  kvDelete: remove('/v1/kv/{key}', 'key', 'Deletes a key, or a prefix with `recurse`.', bool(), [
    'dc',
    'recurse',
    'cas',
  ]),
  ...KV_VERSION_OPERATIONS,
  txn: put('/v1/txn', 'key', 'Applies several operations atomically.', TxnAnswer, CONSISTENCY, {
    body: listOf(TxnOperation),
    otherwise: {
      409: 'The transaction was rolled back. `Errors` lists the reasons.',
      413: 'The transaction is too large.',
    },
  }),

  sessionCreate: put('/v1/session/create', 'key', 'Creates a session.', CreatedId, ['dc'], {
    body: SessionRequest,
  }),
  sessionDestroy: put(
    '/v1/session/destroy/{session}',
    'idempotent',
    'Destroys a session and releases its locks.',
    bool(),
    ['dc'],
  ),
  sessionRenew: put(
    '/v1/session/renew/{session}',
    'idempotent',
    "Renews a session's TTL.",
    listOf(Session),
    ['dc'],
    {
      otherwise: MISSING,
    },
  ),
  sessionInfo: get(
    '/v1/session/info/{session}',
    'storable',
    'One session, or an empty list.',
    listOf(Session),
    READ,
  ),
  sessionNode: get('/v1/session/node/{node}', 'storable', 'Sessions of a node.', listOf(Session), READ),
  sessionList: get('/v1/session/list', 'storable', 'All sessions.', listOf(Session), READ),

  queryList: get('/v1/query', 'no-store', 'All prepared queries.', listOf(PreparedQuery), READ),
  queryCreate: post('/v1/query', 'key', 'Creates a prepared query.', CreatedId, ['dc', 'keep-id'], {
    body: PreparedQueryDefinition,
  }),
  queryGet: get('/v1/query/{id}', 'no-store', 'One prepared query.', listOf(PreparedQuery), READ, {
    otherwise: MISSING,
  }),
  queryUpdate: put(
    '/v1/query/{id}',
    'key',
    'Replaces a prepared query. Responds with 409 if the `cas` condition fails.',
    undefined,
    ['dc', 'cas'],
    {
      body: PreparedQueryDefinition,
    },
  ),
  queryDelete: remove('/v1/query/{id}', 'key', 'Deletes a prepared query.', undefined, ['dc']),
  queryExecute: get(
    '/v1/query/{query}/execute',
    'no-store',
    'Executes a prepared query.',
    QueryResult,
    [...CONSISTENCY, 'cached', 'near', 'limit', 'connect'],
    { otherwise: MISSING, looksUp: 'query' },
  ),
  queryExplain: get(
    '/v1/query/{query}/explain',
    'no-store',
    'Shows a prepared query with its template resolved.',
    QueryExplanation,
    [...CONSISTENCY, 'near', 'limit'],
    { otherwise: MISSING },
  ),

  eventFire: put(
    '/v1/event/fire/{name}',
    'no-key',
    'Fires a user event.',
    EventEntry,
    ['dc', 'node', 'service', 'tag'],
    { body: BYTES },
  ),
  eventList: get(
    '/v1/event/list',
    'storable',
    'The events that the agent has received, oldest first.',
    listOf(EventEntry),
    ['name', 'index', 'wait'],
  ),

  history: extension(
    get(
      '/v1/history',
      'storable',
      'Recent changes, newest first. A list that is cut off has the header `X-Proconsul-Truncated`.',
      listOf(HistoryEntry),
      HISTORY,
    ),
  ),
  historySearch: extension(
    get(
      '/v1/history/search',
      'storable',
      'The same in pages, also by instance ID, address or any word.',
      HistoryPage,
      [...HISTORY, 'history-q', 'history-text', 'cursor'],
    ),
  ),
  undoList: extension(
    get(
      '/v1/undo',
      'no-store',
      'The objects that the selected writes deleted or overwrote, with their previous values.',
      listOf(UndoItem),
      [
        ...READ,
        'history-service',
        'history-node',
        'history-key',
        'undo-kind',
        'history-since',
        'history-until',
        'min-index',
        'max-index',
        'undo-author',
      ],
    ),
  ),
  undoStatus: extension(
    get('/v1/undo/status', 'no-store', 'Which previous values are kept.', UndoStatus, [
      ...READ,
      'history-since',
    ]),
  ),

  consumersAll: extension(
    get('/v1/consumers', 'no-store', 'Which services look up which.', ConsumerList, ['dc', 'missing']),
  ),
  consumersOfService: extension(
    get(
      '/v1/consumers/{service}',
      'no-store',
      'Who looks a service up, and what it looks up itself.',
      ConsumerList,
      ['dc'],
    ),
  ),

  coordinateDatacenters: get(
    '/v1/coordinate/datacenters',
    'storable',
    'The WAN coordinates of the servers in all datacenters.',
    listOf(DatacenterCoordinates),
  ),
  coordinateNodes: get(
    '/v1/coordinate/nodes',
    'storable',
    'The network coordinates of all nodes.',
    listOf(NodeCoordinate),
    [...READ, 'segment'],
  ),
  coordinateNode: get(
    '/v1/coordinate/node/{node}',
    'storable',
    "A node's network coordinate.",
    listOf(NodeCoordinate),
    [...READ, 'segment'],
    { otherwise: MISSING },
  ),
  coordinateUpdate: put(
    '/v1/coordinate/update',
    'no-key',
    "Updates a node's network coordinate.",
    undefined,
    ['dc'],
    {
      body: CoordinateUpdate,
    },
  ),

  configPut: put('/v1/config', 'key', 'Writes a configuration entry.', bool(), ['dc', 'cas'], {
    body: mapOf(anything()),
  }),
  configList: get(
    '/v1/config/{kind}',
    'storable',
    'The configuration entries of a kind.',
    listOf(mapOf(anything())),
    [...READ, 'filter'],
  ),
  configGet: get(
    '/v1/config/{kind}/{name}',
    'storable',
    'One configuration entry.',
    mapOf(anything()),
    READ,
    {
      otherwise: MISSING,
    },
  ),
  configDelete: remove(
    '/v1/config/{kind}/{name}',
    'key',
    'Deletes a configuration entry.',
    mapOf(anything()),
    ['dc', 'cas'],
  ),
};
