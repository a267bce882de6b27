/**
 * The service mesh operations: `/v1/connect/*` and related endpoints. Discovery chains, which
 * need proxies, respond with 500.
 */

import {
  AuthorizeRequest,
  AuthorizeResponse,
  CaConfiguration,
  CaConfigurationUpdate,
  CaRoots,
  LeafCertificate,
} from '../connect.ts';
import { Intention, IntentionDefinition } from '../intention.ts';
import { anything, bool, listOf, mapOf, struct, text } from '../schema.ts';
import { CONSISTENCY, get, MISSING, post, put, READ, remove } from './operation.ts';

const ANY = anything();
const MESH = { otherwise: { 500: 'The service mesh is disabled.' } };
const MESH_WITH_BODY = { ...MESH, body: ANY };

const INTENTION = { body: IntentionDefinition };
const SOURCE_AND_DESTINATION = ['source', 'destination', ...CONSISTENCY] as const;

export const MESH_OPERATIONS = {
  meshAgentRoots: get(
    ['/v1/agent/connect/ca/roots', 'any-agent'],
    'storable',
    'The trusted CA roots, from the agent.',
    CaRoots,
    READ,
    MESH,
  ),
  meshAgentLeaf: get(
    ['/v1/agent/connect/ca/leaf/{service}', 'any-agent'],
    'no-store',
    'A leaf certificate for a service.',
    LeafCertificate,
    READ,
    MESH,
  ),
  meshAuthorize: post(
    ['/v1/agent/connect/authorize', 'any-agent'],
    'read-only',
    'Checks whether a connection is authorized.',
    AuthorizeResponse,
    [],
    { ...MESH, body: AuthorizeRequest },
  ),
  meshRoots: get(
    '/v1/connect/ca/roots',
    'storable',
    'The trusted CA roots.',
    CaRoots,
    [...READ, 'pem'],
    MESH,
  ),
  meshCaConfiguration: get(
    '/v1/connect/ca/configuration',
    'no-store',
    'The CA configuration.',
    CaConfiguration,
    CONSISTENCY,
    MESH,
  ),
  meshSetCaConfiguration: put(
    '/v1/connect/ca/configuration',
    'no-key',
    'Updates the CA configuration.',
    undefined,
    ['dc'],
    { ...MESH, body: CaConfigurationUpdate },
  ),
  meshIntentions: get('/v1/connect/intentions', 'storable', 'All intentions.', listOf(Intention), [
    ...READ,
    'filter',
  ]),
  meshCreateIntention: post(
    '/v1/connect/intentions',
    'no-key',
    'Creates an intention.',
    struct('', { ID: text() }),
    ['dc'],
    INTENTION,
  ),
  meshMatchIntentions: get(
    '/v1/connect/intentions/match',
    'storable',
    'Intentions of a service.',
    mapOf(listOf(Intention)),
    ['by', 'name', ...CONSISTENCY],
  ),
  meshCheckIntention: get(
    '/v1/connect/intentions/check',
    'storable',
    'Checks whether one service may connect to another.',
    struct('', { Allowed: bool() }),
    SOURCE_AND_DESTINATION,
  ),
  meshExactIntention: get(
    '/v1/connect/intentions/exact',
    'storable',
    'One intention by source and destination.',
    Intention,
    SOURCE_AND_DESTINATION,
    {
      otherwise: MISSING,
    },
  ),
  meshPutExactIntention: put(
    '/v1/connect/intentions/exact',
    'no-key',
    'Creates or updates an intention by source and destination.',
    bool(),
    SOURCE_AND_DESTINATION,
    INTENTION,
  ),
  meshDeleteExactIntention: remove(
    '/v1/connect/intentions/exact',
    'no-key',
    'Deletes an intention by source and destination.',
    undefined,
    SOURCE_AND_DESTINATION,
  ),
  meshIntention: get('/v1/connect/intentions/{id}', 'storable', 'One intention.', Intention, READ, {
    otherwise: MISSING,
  }),
  meshUpdateIntention: put(
    '/v1/connect/intentions/{id}',
    'no-key',
    'Updates an intention.',
    struct('', { ID: text() }),
    ['dc'],
    INTENTION,
  ),
  meshDeleteIntention: remove('/v1/connect/intentions/{id}', 'no-key', 'Deletes an intention.', bool(), [
    'dc',
  ]),
  meshChain: get(
    '/v1/discovery-chain/{service}',
    'storable',
    'The discovery chain of a service.',
    ANY,
    [],
    MESH,
  ),
  meshCompileChain: post(
    '/v1/discovery-chain/{service}',
    'read-only',
    'Compiles a discovery chain with overrides.',
    ANY,
    [],
    MESH_WITH_BODY,
  ),
};
