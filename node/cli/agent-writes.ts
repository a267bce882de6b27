/** Writes to one agent's services and checks, also through a gateway. */

import type { IncomingHttpHeaders } from 'node:http';
import { text as readText } from 'node:stream/consumers';
import type { Query } from '../../shared/client/transport.ts';
import { NO_AGENT } from '../../shared/http/node-header.ts';
import { WARNING_HEADER } from '../../shared/http/warning-header.ts';
import { type ApiClient, responseError } from '../cli-runtime/api-client.ts';
import type { CliIo } from '../cli-runtime/io.ts';
import { ownNode } from './client-command.ts';
import { text } from './command.ts';

export const NODE_FLAG = { node: text('Through a gateway, the `name` of the agent to address.') };

/** Prints the response's warnings to standard error. @throws RequestError */
export type AgentWrite = (
  path: string,
  query?: Query,
  body?: string,
  method?: 'PUT' | 'PATCH',
) => Promise<IncomingHttpHeaders>;

const NODE_HEADER = 'X-Proconsul-Node';
/** The failures that can come with a warning. */
const EXPLAINED = [400, 404, 500];

/**
 * @param node the value of `-node`
 * @throws Error if the address is that of another agent, which would ignore the name
 */
export async function agentWriter(client: ApiClient, node: string, io: CliIo): Promise<AgentWrite> {
  if (node !== '' && !(await isGateway(client))) {
    const { NodeName } = await ownNode(client);
    if (NodeName.toLowerCase() !== node.toLowerCase())
      throw new Error(
        `This is agent ${JSON.stringify(NodeName)}. To address ${JSON.stringify(node)}, set -http-addr to that agent or to a gateway.`,
      );
  }
  return async (path, query = {}, body = undefined, method = 'PUT') => {
    const response = await client.open({
      method,
      path,
      query,
      headers: node === '' ? {} : { [NODE_HEADER]: node },
      accept: EXPLAINED,
      ...(body && { body }),
    });
    const reason = await readText(response);
    for (const warning of response.headersDistinct[WARNING_HEADER.toLowerCase()] ?? [])
      io.err(`Warning: ${warning}\n`);
    if (response.statusCode !== 200) throw responseError(response.statusCode ?? 0, Buffer.from(reason));
    return response.headers;
  };
}

/** Only a gateway rejects an unknown agent's name. This needs no permission. */
export async function isGateway(client: ApiClient): Promise<boolean> {
  const probe = {
    method: 'GET',
    path: '/v1/agent/version',
    headers: { [NODE_HEADER]: NO_AGENT },
    accept: [404],
  } as const;
  return (await readText(await client.open(probe))).startsWith('No agent named');
}
