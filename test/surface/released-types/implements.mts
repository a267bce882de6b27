/** Test doubles for the types of 0.3.0. They must compile unchanged against every later release. */

import type { Client, Lock, Registration, RequestError, ServiceClient } from 'proconsul/client';
import type { TestServer } from 'proconsul/testing';

const unused = (): never => {
  throw new Error('not expected in this test');
};
const resource = { close: async () => {}, [Symbol.asyncDispose]: async () => {} };

const service: ServiceClient = {
  ...resource,
  fetch: async (path) => new Response(path.slice(1)),
  instances: async () => [{ id: 'api-1', url: 'http://127.0.0.1:8080', weight: 1 }],
};
const lock: Lock = { ...resource, signal: AbortSignal.abort(), fencingToken: 1, session: 's' };
const registration: Registration = { ...resource, id: 'api-1' };
export const error: RequestError = { name: 'RequestError', message: '', status: 500, reason: '' };

const client: Client = {
  agent: {
    self: unused,
    members: unused,
    setMaintenance: unused,
    services: { list: unused, register: unused, deregister: unused, setMaintenance: unused },
    checks: {
      list: unused,
      register: unused,
      deregister: unused,
      pass: unused,
      warn: unused,
      fail: unused,
      update: unused,
    },
  },
  catalog: {
    datacenters: unused,
    nodes: unused,
    services: unused,
    service: unused,
    node: unused,
    register: unused,
    deregister: unused,
    watchServices: unused,
    watchNodes: unused,
  },
  health: { service: unused, checks: unused, node: unused, state: unused, watch: unused },
  kv: {
    get: unused,
    text: unused,
    list: unused,
    keys: unused,
    put: async (key, value) => key.length < value.length,
    delete: unused,
    deleteAll: unused,
    watch: unused,
    watchAll: unused,
  },
  session: { create: unused, destroy: unused, renew: unused, info: unused, list: unused, ofNode: unused },
  event: { fire: unused, list: unused },
  txn: unused,
  read: unused,
  watch: unused,
  changes: unused,
  register: async () => registration,
  lock: async () => lock,
  async *elect() {
    yield lock;
  },
  service: () => service,
};

export const server: TestServer = {
  ...resource,
  address: '',
  agentAddress: '',
  dnsPort: 0,
  token: '',
  client,
  logs: () => '',
};
