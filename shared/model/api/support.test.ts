import { expect, test } from 'vitest';
import { levelOfRelease } from '../../wire/protocol-level.ts';
import { REQUIREMENTS } from './requirements.ts';
import { absenceIn, lacks, POOL_PATH, probeBackend, requirementOf } from './support.ts';

const agent = (version: string, status = 'alive') => ({ status, version });
const ok = (json: unknown, isPartial = false) => ({ status: 200, text: JSON.stringify(json), isPartial });
const failed = (status: number, text = '') => ({ status, text, isPartial: false });
const [HISTORY, LEADER] = ['/v1/history', '/v1/status/leader'];
const CONSUL = { product: 'consul' };
const PROCONSUL = { product: 'proconsul' };

test.each([
  ['Consul', { [LEADER]: ok('10.0.0.1:8300') }, CONSUL],
  ['Consul without a leader', { [LEADER]: ok('') }, CONSUL],
  ['an older release', { [POOL_PATH]: ok([agent('0.2.0')]) }, { ...PROCONSUL, level: 2 }],
  ['an upgrade', { [POOL_PATH]: ok([agent('0.2.0'), agent('0.11.3')]) }, { ...PROCONSUL, level: 10 }],
  ['a rollback', { [POOL_PATH]: ok([agent('0.2.0'), agent('0.11.0', 'left')]) }, { ...PROCONSUL, level: 2 }],
  ['a partly hidden pool', { [POOL_PATH]: ok([agent('0.2.0')], true) }, PROCONSUL],
  ['a hidden pool', { [POOL_PATH]: ok([]) }, PROCONSUL],
  ['agents without a version', { [POOL_PATH]: ok([agent(''), null]) }, PROCONSUL],
  ['a proxy that hides the internal paths', { [HISTORY]: ok([]), [LEADER]: ok('') }, PROCONSUL],
  ['a proxy without backends', {}, undefined],
  ["a proxy's page", { [POOL_PATH]: failed(200, '<html>') }, undefined],
  ['a denial', { [POOL_PATH]: failed(403), [LEADER]: ok('') }, undefined],
  ['a denial behind a proxy', { [HISTORY]: failed(403), [LEADER]: ok('') }, undefined],
  ['an outage', { [LEADER]: failed(500, '"No known Consul servers"') }, undefined],
])('the backend of %s', async (_, responses, expected) => {
  expect(await probeBackend(async (path) => responses[path] ?? failed(404))).toEqual(expected);
});

test.each([
  ['0.1.0', 2],
  ['0.10.3', 2],
  ['0.11.0-rc.1', 10],
  ['0.11.0', 10],
  ['0.12.0', 11],
])('release %s has level %i', (version, level) => {
  expect(levelOfRelease(version)).toBe(level);
});

test.each(['0.12.0', '12.0.0', 'dev'])('release %s lacks nothing', (version) => {
  const backend = { ...PROCONSUL, level: levelOfRelease(version) };
  expect(Object.values(REQUIREMENTS).filter((needed) => lacks(backend, needed))).toEqual([]);
});

test('a request needs the level of its operation', () => {
  const levelOf = (path: string, method = 'GET') => requirementOf(REQUIREMENTS, { method, path })?.level;
  expect([levelOf('/v1/consumers/a%2Fb'), levelOf('/v1/agent/service/a', 'PATCH')]).toEqual([10, 10]);
  expect([levelOf('/v1/agent/service/a'), levelOf('/v1/kv/v1/history')]).toEqual([undefined, undefined]);
});

const OLD = expect.stringContaining('needs Proconsul 0.');

test.each([
  [CONSUL, 'undoList', 404, '', 'not available with Consul'],
  [CONSUL, 'kvRollback', 404, '', 'not available with Consul'],
  [CONSUL, 'aclOidcAuthUrl', 404, '', 'not available with this version or edition of Consul'],
  [CONSUL, 'undoList', 403, 'Permission denied', undefined],
  [CONSUL, 'undoList', 504, '', undefined],
  [{ product: 'unknown' }, 'undoList', 404, '', undefined],
  [PROCONSUL, 'undoList', 404, 'Invalid URL path', undefined],
  [PROCONSUL, 'undoList', 500, "rpc: can't find method Undo.List", OLD],
  [PROCONSUL, 'undoList', 500, 'No cluster leader', undefined],
  [PROCONSUL, 'undoList', 404, '<html>', undefined],
  [PROCONSUL, 'internalPool', 404, '', undefined],
  [PROCONSUL, 'kvRollback', 404, '', undefined],
  [{ ...PROCONSUL, level: 2 }, 'kvRollback', 404, '', OLD],
])('with %j, %s and %i %j mean %j', (backend, name, status, text, expected) => {
  expect(absenceIn(backend, REQUIREMENTS[name], status, text)).toEqual(expected);
});
