/** A command that talks to an agent. */

import { RequestError } from '../../shared/client/transport.ts';
import { type ApiClient, CLIENT_FLAGS, createApiClient, SERVER_FLAGS } from './api-client.ts';
import {
  type Call,
  type Command,
  type CommandSpec,
  callOf,
  type Flags,
  flagSpecs,
  withErrorPrefix,
} from './command.ts';

export interface ClientCall<F extends Flags> extends Call<F> {
  readonly client: ApiClient;
}

interface ClientCommandSpec<F extends Flags> extends CommandSpec<F, ClientCall<F>> {
  /** The local agent handles the request, so `-datacenter` and `-stale` are not offered. */
  readonly isLocal?: boolean;
  /** Message prefix for failed requests. */
  readonly failure?: string;
  /** Message prefix for invalid connection flags. */
  readonly setupFailure?: string;
}

export function clientCommand<F extends Flags = Record<never, never>>(spec: ClientCommandSpec<F>): Command {
  const clientFlags = flagSpecs(spec.isLocal ? CLIENT_FLAGS : { ...CLIENT_FLAGS, ...SERVER_FLAGS });
  const { failure, setupFailure = 'Error connecting to Consul agent' } = spec;
  return {
    kind: 'command',
    synopsis: spec.synopsis,
    usage: spec.usage,
    flags: [...flagSpecs(spec.flags), ...clientFlags],
    clientFlags,
    async run(parsed, io) {
      const client = await withErrorPrefix(setupFailure, createApiClient(parsed.values, io));
      try {
        return await spec.run({ ...callOf(spec, parsed, io), client });
      } catch (error) {
        if (failure === undefined || !(error instanceof RequestError)) throw error;
        throw new Error(`${failure}: ${error.message}`);
      }
    },
  };
}

/** Fetches the agent's node name and datacenter. @throws Error `Error querying Consul agent: …` */
export async function ownNode(client: ApiClient): Promise<{ NodeName: string; Datacenter: string }> {
  type Self = { Config: { NodeName: string; Datacenter: string } };
  return (await withErrorPrefix('Error querying Consul agent', client.get<Self>('/v1/agent/self'))).Config;
}
