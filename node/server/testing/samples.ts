/** Request builders with defaults, for tests. */

import type { DeregisterRequest, RegisterRequest } from '../../../shared/model/catalog.ts';
import { BLANK_CHECK, BLANK_SERVICE } from '../../../shared/model/catalog.ts';
import type { FloatingCheck, FloatingPart } from '../../../shared/model/floating.ts';
import type { PreparedQueryDefinition, QueryService } from '../../../shared/model/prepared-query.ts';
import type { TxnCheckOp, TxnKvOp, TxnNodeOp, TxnServiceOp } from '../../../shared/model/txn.ts';
import type {
  HealthServiceArgs,
  KvApplyArgs,
  KvVerb,
  ServiceArgs,
  SessionCreateArgs,
} from '../../rpc/endpoints.ts';
import { NO_MODIFIERS } from '../../rpc/endpoints.ts';
import type { CheckRegistration, ServiceRegistration } from '../../state/catalog/catalog-records.ts';

export function registration(node: string, rest: Partial<RegisterRequest> = {}): RegisterRequest {
  return {
    Datacenter: '',
    ID: '',
    Node: node,
    Address: '10.0.0.1',
    TaggedAddresses: null,
    NodeMeta: null,
    Service: null,
    Check: null,
    Checks: null,
    SkipNodeUpdate: false,
    ...rest,
  };
}

export function service(
  id: string,
  name: string,
  rest: Partial<ServiceRegistration> = {},
): ServiceRegistration {
  return {
    ...BLANK_SERVICE,
    ID: id,
    Service: name,
    ...rest,
  };
}

export function check(id: string, status: string, rest: Partial<CheckRegistration> = {}): CheckRegistration {
  return {
    ...BLANK_CHECK,
    CheckID: id,
    Name: id,
    Status: status,
    ServiceTags: null,
    ...rest,
  };
}

export function deregistration(node: string, rest: Partial<DeregisterRequest> = {}): DeregisterRequest {
  return { Datacenter: '', Node: node, ServiceID: '', CheckID: '', ...rest };
}

export function kvWrite(verb: KvVerb, key: string, value = '', rest: Partial<KvApplyArgs> = {}): KvApplyArgs {
  return { verb, key, value: Buffer.from(value), flags: 0, index: 0, session: '', ...rest };
}

export function sessionArgs(node: string, rest: Partial<SessionCreateArgs> = {}): SessionCreateArgs {
  return {
    Name: '',
    Node: node,
    LockDelay: 15e9,
    Behavior: '',
    TTL: '',
    NodeChecks: [],
    ServiceChecks: null,
    ...rest,
  };
}

export function serviceArgs(name: string, rest: Partial<ServiceArgs> = {}): ServiceArgs {
  return { service: name, tags: [], kind: 'service', ...NO_MODIFIERS, ...rest };
}

export function healthArgs(name: string, rest: Partial<HealthServiceArgs> = {}): HealthServiceArgs {
  return { ...serviceArgs(name), passingOnly: false, ...rest };
}

export function txnKv(verb: string, key: string, rest: Partial<TxnKvOp> = {}): TxnKvOp {
  return { kind: 'kv', verb, key, value: null, flags: 0, index: '0', session: '', ...rest };
}

export function txnNode(
  verb: string,
  name: string,
  rest: Partial<TxnNodeOp['node']> = {},
  index = '0',
): TxnNodeOp {
  const node = {
    ID: '',
    Node: name,
    Address: '',
    Datacenter: '',
    TaggedAddresses: null,
    Meta: null,
    ...rest,
  };
  return { kind: 'node', verb, node, index };
}

export function txnService(
  verb: string,
  node: string,
  registered: ServiceRegistration,
  index = '0',
): TxnServiceOp {
  return { kind: 'service', verb, node, service: registered, index };
}

export function txnCheck(verb: string, registered: CheckRegistration, index = '0'): TxnCheckOp {
  return { kind: 'check', verb, check: registered, index };
}

export const NO_TEMPLATE: PreparedQueryDefinition['Template'] = {
  Type: '',
  Regexp: '',
  RemoveEmptyTags: false,
};

/** A query for the service `web`. */
export function preparedQuery(
  name: string,
  rest: Partial<Omit<PreparedQueryDefinition, 'Service'>> = {},
  criteria: Partial<QueryService> = {},
): PreparedQueryDefinition {
  return {
    ID: '',
    Name: name,
    Session: '',
    Token: '',
    Template: NO_TEMPLATE,
    Service: {
      Service: 'web',
      SamenessGroup: '',
      Failover: { NearestN: 0, Datacenters: null, Targets: null },
      OnlyPassing: false,
      IgnoreCheckIDs: null,
      Near: '',
      Tags: null,
      NodeMeta: null,
      ServiceMeta: null,
      Connect: false,
      Peer: '',
      ...criteria,
    },
    DNS: { TTL: '' },
    ...rest,
  };
}

export function floatingPart(
  registered: ServiceRegistration,
  checks: FloatingCheck[],
  token = '',
): FloatingPart {
  return {
    service: { ...registered, CreateIndex: 0, ModifyIndex: 0 },
    token,
    isSidecar: false,
    checks,
  };
}

/** A TTL check of a service. */
export function floatingCheck(id: string, serviceId: string, status: string): FloatingCheck {
  return {
    check: { ...check(id, status, { ServiceID: serviceId }), CreateIndex: 0, ModifyIndex: 0 },
    definition: { CheckID: id, Name: id, ServiceID: serviceId, TTL: 10e9 },
  };
}
