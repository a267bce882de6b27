/**
 * The service mesh operations: `/v1/connect/*` and related endpoints. Data is stored, but operations that
 * need proxies respond with 500.
 */

import { CaConfiguration, CaConfigurationUpdate, CaRoots } from '../connect.ts';
import { Intention, IntentionDefinition } from '../intention.ts';
import { anything, bool, listOf, mapOf, struct, text } from '../shape.ts';
import { CONSISTENCY, get, MISSING, post, put, READ, remove } from './operation.ts';

const ANY = anything();
const MESH = { otherwise: { 500: 'The service mesh is off.' } };
const MESH_WITH_BODY = { ...MESH, body: ANY };

const INTENTION = { body: IntentionDefinition };
const ENDS = ['source', 'destination', ...CONSISTENCY] as const;

export const MESH_OPERATIONS = {
  meshAgentRoots: get('/v1/agent/connect/ca/roots', 'Trusted roots, from the agent.', CaRoots, READ, MESH),
  meshAgentLeaf: get('/v1/agent/connect/ca/leaf/{service}', 'A certificate for a service.', ANY, [], MESH),
  meshAuthorize: post(
    '/v1/agent/connect/authorize',
    'Whether a connection is allowed.',
    ANY,
    [],
    MESH_WITH_BODY,
  ),
  meshRoots: get('/v1/connect/ca/roots', 'Trusted roots.', CaRoots, [...READ, 'pem'], MESH),
  meshCaConfiguration: get(
    '/v1/connect/ca/configuration',
    'How certificates are made.',
    CaConfiguration,
    CONSISTENCY,
    MESH,
  ),
  meshSetCaConfiguration: put(
    '/v1/connect/ca/configuration',
    'Changes how certificates are made.',
    undefined,
    ['dc'],
    { ...MESH, body: CaConfigurationUpdate },
  ),
  meshIntentions: get('/v1/connect/intentions', 'Who may talk to whom.', listOf(Intention), [
    ...READ,
    'filter',
  ]),
  meshCreateIntention: post(
    '/v1/connect/intentions',
    'Makes an intention.',
    struct('', { ID: text() }),
    ['dc'],
    INTENTION,
  ),
  meshMatchIntentions: get(
    '/v1/connect/intentions/match',
    'Intentions of a service.',
    mapOf(listOf(Intention)),
    ['by', 'name', ...CONSISTENCY],
  ),
  meshCheckIntention: get(
    '/v1/connect/intentions/check',
    'Whether one service may talk to another.',
    struct('', { Allowed: bool() }),
    ENDS,
  ),
  meshExactIntention: get('/v1/connect/intentions/exact', 'One intention by its ends.', Intention, ENDS, {
    otherwise: MISSING,
  }),
  meshPutExactIntention: put('/v1/connect/intentions/exact', 'Makes or changes it.', bool(), ENDS, INTENTION),
  meshDeleteExactIntention: remove('/v1/connect/intentions/exact', 'Deletes it.', undefined, ENDS),
  meshIntention: get('/v1/connect/intentions/{id}', 'One intention.', Intention, READ, {
    otherwise: MISSING,
  }),
  meshUpdateIntention: put(
    '/v1/connect/intentions/{id}',
    'Changes an intention.',
    struct('', { ID: text() }),
    ['dc'],
    INTENTION,
  ),
  meshDeleteIntention: remove('/v1/connect/intentions/{id}', 'Deletes an intention.', bool(), ['dc']),
  meshChain: get('/v1/discovery-chain/{service}', 'Where requests to a service go.', ANY, [], MESH),
  meshCompileChain: post('/v1/discovery-chain/{service}', 'Where they would go.', ANY, [], MESH_WITH_BODY),
};
