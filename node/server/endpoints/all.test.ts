import { expect, test } from 'vitest';
import { isEndpoint } from '../../rpc/endpoint.ts';
import * as declared from '../../rpc/endpoints.ts';
import { aclOperations } from '../acl-operations.ts';
import { caOperations } from '../connect-ca.ts';
import { localOperations, localReads } from '../local-endpoints.ts';
import { virtualAgentReads } from '../virtual-agent/reads.ts';
import { virtualAgentOperation } from '../virtual-agent/writes.ts';
import { READ_HANDLERS, WRITE_HANDLERS } from './all.ts';

test('every endpoint has exactly one handler', () => {
  const names = Object.values(declared).flatMap((each) => (isEndpoint(each) ? [each.name] : []));
  const stored = [...READ_HANDLERS, ...WRITE_HANDLERS].map(({ endpoint }) => endpoint.name);
  const operations = [
    ...localOperations({} as never),
    ...aclOperations({} as never),
    virtualAgentOperation({}),
  ];
  const local = [...localReads({} as never), ...virtualAgentReads({}), ...operations].map(({ name }) => name);
  // The signing handler is registered only on servers with RPC security.
  local.push(declared.autoEncryptSign.name);
  local.push(...caOperations({}).map(({ name }) => name));
  expect([...stored, ...local].toSorted()).toEqual(names.toSorted());
});
