/**
 * Checks every endpoint in the permissions table with no, insufficient and exactly sufficient permissions.
 */

import { describe, expect, test } from 'vitest';
import { renderJson } from '../../../shared/formats/json.ts';
import { AclTokenRequest } from '../../../shared/model/acl.ts';
import { TxnOp } from '../../../shared/model/txn.ts';
import { expectSync } from '../../../shared/testing/expect-sync.ts';
import { samplesOf } from '../../../shared/testing/samples.ts';
import { createAuthorizer } from '../../acl/authorizer.ts';
import {
  type AclPermission,
  authorizationError,
  type Caller,
  type RequiredPermission,
} from '../../acl/caller.ts';
import { isSingle, type Level, type Resource, type Rule } from '../../acl/rules.ts';
import { emptyJson } from '../../lib/go-json.ts';
import { aclViewOf, admit, isOpen } from '../../rpc/access.ts';
import { type AnyEndpoint, isEndpoint } from '../../rpc/endpoint.ts';
import * as declared from '../../rpc/endpoints.ts';
import { PERMISSIONS } from '../../rpc/permissions.ts';
import { leaderRecorded } from '../endpoints/history.ts';
import { localReads } from '../local-endpoints.ts';
import { Harness, readHandler } from '../testing/harness.ts';
import { check, kvWrite, preparedQuery, registration, service, sessionArgs } from '../testing/samples.ts';
import { factsOf } from './facts.ts';

/** A marker present in all stored data and in no request. */
const MARK = 'marked';

const harness = new Harness();
harness.apply(leaderRecorded({ node: 'n1', historyBytes: 1e6 }));
harness.write(
  declared.catalogRegister,
  registration('n1', {
    Address: MARK,
    Service: service('web', 'web', { Tags: [MARK], Address: '10.0.0.1' }),
    Checks: [
      check('c1', 'passing', { ServiceID: 'web', Output: MARK }),
      check('c2', 'passing', { Output: MARK }),
    ],
  }),
);
const coordinate = { Vec: [0, 0, 0, 0, 0, 0, 0, 0], Error: 1, Adjustment: 0, Height: 1 };
harness.write(declared.coordinateUpdate, { node: 'n1', coordinate });
harness.write(declared.kvApply, kvWrite('set', `app/${MARK}`, 'v'));
const session = harness.write(declared.sessionCreate, sessionArgs('n1', { Name: MARK }));
const query = harness.write(declared.preparedQueryApply, {
  op: 'create',
  query: preparedQuery('q', { Token: MARK }),
});
const splitter = { Kind: 'service-splitter', Name: 'web', Splits: null, Meta: { x: MARK } } as const;
const { AccessorID } = harness.write(declared.aclTokenSet, {
  token: { ...emptyJson(AclTokenRequest), Description: MARK },
  isNew: true,
});
harness.write(declared.configEntryApply, { op: 'upsert', entry: splitter as never });

/** The stored value to use for each argument field. */
const KNOWN = {
  node: 'n1',
  service: 'web',
  serviceid: 'web',
  checkid: 'c1',
  accessor: AccessorID,
  verb: 'get-tree',
  key: 'app/x',
  prefix: 'app/',
  name: 'web',
  kind: 'service-splitter',
  query: 'q',
  state: 'passing',
  gateway: 'web',
  address: '10.0.0.1',
};
/** Overrides for fields whose meaning depends on the endpoint. */
const IDS: Readonly<Record<string, string>> = {
  Session: session,
  PreparedQuery: query,
  Catalog: 'web',
  Floating: 'web',
};

interface Case {
  readonly endpoint: AnyEndpoint;
  readonly args: unknown;
  readonly row: {
    readonly needs?: (args: unknown, facts: unknown) => readonly RequiredPermission[];
    readonly refuse?: unknown;
    readonly filter?: { readonly by: readonly (Resource | 'secrets')[] };
  };
}

const CASES = Object.entries(declared).flatMap(([key, endpoint]): Case[] => {
  if (!isEndpoint(endpoint)) return [];
  const row = PERMISSIONS[key as keyof typeof PERMISSIONS] as Case['row'];
  const id = IDS[endpoint.name.split('.')[0] ?? ''] ?? '';
  return samplesOf(endpoint.args, { ...KNOWN, id }).map((args) => ({ endpoint, args, row }));
});

const facts = factsOf(harness.store.tables, true);
const needsOf = ({ args, row }: Case) => row.needs?.(args, facts) ?? [];

function callerWith(rules: readonly Rule[]): Caller {
  return { accessor: 'someone', authorizer: createAuthorizer([{ name: 'p', rules }], 'deny') };
}

function ruleFor(
  { access, name, resource }: AclPermission,
  level: Level = access === 'tree' || access === 'some' ? 'write' : access,
): Rule {
  const isPrefix = access === 'tree' || isSingle(resource);
  return { resource, name: isSingle(resource) ? '' : name, isPrefix, level };
}

const RESOURCES: readonly Resource[] = [
  ...(['acl', 'agent', 'event', 'intention', 'key', 'keyring', 'mesh'] as const),
  ...(['node', 'operator', 'peering', 'query', 'service', 'session'] as const),
];
const holding = (level: Level, resources: readonly Resource[]) =>
  callerWith(resources.map((resource) => ({ resource, name: '', isPrefix: true, level })));

const title = ({ args, endpoint }: Case) => `${endpoint.name} ${JSON.stringify(args).slice(0, 100)}`;

describe('required permissions', () => {
  const guarded = CASES.filter((each) => needsOf(each).length > 0).map(
    (each) => [title(each), each] as const,
  );

  test('most endpoints require a permission', () => {
    expect(new Set(guarded.map(([, { endpoint }]) => endpoint.name)).size).toBeGreaterThan(40);
  });

  test.each(guarded)('%s', (_, each) => {
    const needs = needsOf(each);
    const authorize = (rules: readonly Rule[]) => () =>
      admit(each.endpoint.name, each.args, callerWith(rules), facts);
    expect(authorize([])).toThrow(authorizationError(callerWith([]), needs)?.message);
    const exact = needs.map((need) => ruleFor(need));
    expect(authorize(exact)).not.toThrow();
    for (const need of needs) {
      const others = exact.filter((rule) => rule.resource !== need.resource || rule.name !== need.name);
      expect(authorize(others)).toThrow();
      if (need.access !== 'read') expect(authorize([...others, ruleFor(need, 'read')])).toThrow();
      if (need.or !== undefined) expect(authorize([...others, ruleFor(need.or)])).not.toThrow();
    }
  });
});

/** One sample of each transaction write operation. */
const OPERATIONS = samplesOf(TxnOp, { service: 'consul', verb: 'set' });

test('a transaction requires permissions for the consul service like any other', () => {
  const ops = OPERATIONS.filter((op) => (op as TxnOp).kind === 'service');
  const refusal = (resources: readonly Resource[]) =>
    admit('Txn.Apply', { ops }, holding('write', resources), facts);
  expect(refusal(['key', 'node'])).toMatchObject({ Errors: [{ OpIndex: 0 }] });
  expect(refusal(['service'])).toBeUndefined();
});

test('a caller without permissions can neither change state nor grow the log', () => {
  const isAdmitted = ({ args, endpoint }: Pick<Case, 'args' | 'endpoint'>) => {
    try {
      return admit(endpoint.name, args, callerWith([]), facts) === undefined;
    } catch {
      return false;
    }
  };
  const writes = CASES.filter(({ endpoint }) => endpoint.kind === 'write' && !isOpen(endpoint.name));
  const unknown = writes.flatMap(({ endpoint }) =>
    samplesOf(endpoint.args, { id: 'unknown', serviceid: 'unknown' }).map((args) => ({ endpoint, args })),
  );
  const transactions = writes
    .filter(({ endpoint }) => endpoint.name === 'Txn.Apply')
    .flatMap((each) => [[], ...OPERATIONS.map((op) => [op])].map((ops) => ({ ...each, args: { ops } })));
  const admitted = [...writes, ...unknown, ...transactions].filter(isAdmitted);
  expect(new Set(admitted.map(({ endpoint }) => endpoint.name))).toEqual(
    new Set([
      // Requires the token that it deletes.
      'ACL.Logout',
      // Authorizes what it has resolved. See `test/sim/secured/virtual-agent.test.ts`.
      'VirtualAgent.Write',
      // These fail for a missing object, or for an unnamed query without a session.
      'PreparedQuery.Apply',
      'Session.Renew',
    ]),
  );
});

describe('response filtering', () => {
  const stored = new Set(localReads({} as never).map(({ name }) => name));
  const everythingOf = ({ args, endpoint }: Case) =>
    renderJson(expectSync(harness.readCache.current(readHandler(endpoint), args)).found.value, false);
  const filtered = CASES.filter(
    ({ endpoint, row }) => endpoint.kind === 'read' && row.filter !== undefined && !stored.has(endpoint.name),
  ).map((each) => [title(each), each] as const);

  test('most unfiltered responses contain stored data', () => {
    const exposing = filtered.filter(([, each]) => everythingOf(each).includes(MARK));
    expect(new Set(exposing.map(([, { endpoint }]) => endpoint.name)).size).toBeGreaterThan(20);
  });

  test.each(filtered)('%s', (_, each) => {
    const { args, endpoint, row } = each;
    const by = row.filter?.by ?? [];
    const resources = by.map((dependence) => (dependence === 'secrets' ? 'acl' : dependence));
    const textFor = (caller: Caller) => {
      const view = aclViewOf(endpoint.name, caller, args);
      try {
        admit(endpoint.name, args, caller, facts);
        return renderJson(
          expectSync(harness.readCache.current(readHandler(endpoint), args, view)).found.value,
          false,
        );
      } catch (error) {
        return String(error);
      }
    };
    expect(textFor(holding('write', resources))).toBe(everythingOf(each));
    expect(textFor(holding('write', []))).not.toContain(MARK);
    const others = RESOURCES.filter((resource) => !resources.includes(resource));
    expect(textFor(holding('write', others))).not.toContain(MARK);
  });
});

test('unauthenticated endpoints expose the leader but no stored data', () => {
  const open = CASES.filter(({ endpoint }) => isOpen(endpoint.name)).map(({ endpoint }) => endpoint.name);
  expect(new Set(open)).toEqual(
    new Set([
      'ACL.BootstrapTokens',
      'ACL.Login',
      'ACL.OIDCAuthURL',
      'ACL.OIDCCallback',
      'ACL.OIDCMethodList',
      'ACL.ReplicationStatus',
      'ACL.Settings',
      'ACL.TokenResolve',
      'ACL.TokenSelf',
      'Catalog.ListDatacenters',
      'ConnectCA.Roots',
      'Coordinate.ListDatacenters',
      'Status.Leader',
      'Status.Peers',
      'Status.Replica',
    ]),
  );
});
