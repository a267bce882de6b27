/** The kinds of health check: how a definition selects one, and whether its result depends on the machine that runs it. */

import type { CheckDefinition } from '../model/definitions.ts';

/**
 * - `anywhere`: it names its target by an address, or probes nothing. `probesLocalhost` finds the exceptions.
 * - `own-machine`: it names something on the machine that runs it.
 * - `unknown`: it may examine that machine or another.
 */
export type CheckReach = 'anywhere' | 'own-machine' | 'unknown';

interface Kind {
  /** Truthy if the definition selects this kind. */
  readonly matches: (definition: CheckDefinition) => unknown;
  readonly reach: CheckReach;
}

/** In Consul's order; the first match wins. The key becomes the check's `Type`. */
const KINDS = {
  grpc: { matches: ({ GRPC }) => GRPC, reach: 'anywhere' },
  http: { matches: ({ HTTP }) => HTTP, reach: 'anywhere' },
  ttl: { matches: ({ TTL = 0 }) => TTL > 0, reach: 'anywhere' },
  tcp: { matches: ({ TCP }) => TCP, reach: 'anywhere' },
  udp: { matches: ({ UDP }) => UDP, reach: 'anywhere' },
  h2ping: { matches: ({ H2PING }) => H2PING, reach: 'anywhere' },
  alias: { matches: ({ AliasNode, AliasService }) => AliasNode || AliasService, reach: 'anywhere' },
  docker: {
    matches: (definition) => isScript(definition) && definition.DockerContainerID,
    reach: 'own-machine',
  },
  script: { matches: isScript, reach: 'unknown' },
  os_service: { matches: ({ OSService }) => OSService, reach: 'own-machine' },
} satisfies Record<string, Kind>;

export type CheckKind = keyof typeof KINDS;

const KIND_ENTRIES = Object.entries(KINDS) as [CheckKind, Kind][];

/** Returns undefined if the definition selects no kind. */
export function checkKind(definition: CheckDefinition): CheckKind | undefined {
  for (const [name, { matches }] of KIND_ENTRIES) if (matches(definition)) return name;
  return undefined;
}

/** Every kind whose fields the definition sets. */
export function matchingKinds(definition: CheckDefinition): CheckKind[] {
  return KIND_ENTRIES.filter(([, { matches }]) => matches(definition)).map(([name]) => name);
}

export function reachOf(definition: CheckDefinition): CheckReach {
  return KINDS[checkKind(definition) ?? 'ttl'].reach;
}

/** Whether the check runs a command on the host or in a container, which requires script checks to be enabled. */
export function isScript({ ScriptArgs = [] }: CheckDefinition): boolean {
  return ScriptArgs.length > 0;
}
