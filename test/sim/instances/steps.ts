/** The steps of a history. Any subsequence of a history can run, because a step that does not apply is skipped. */

/** The first lists the servers, and the second only `client1`. Both discover the other agents. */
export const GATEWAYS = ['gateway', 'gateway2'];

export interface Route {
  /** A gateway or a client agent. */
  readonly via: string;
  /** The agent that a request through a gateway names. */
  readonly node?: string;
}

export type HostStep = { readonly id: string } & (
  | ({
      /**
       * `start`: the ID's host crashes, and a new one registers at a new address. `register`: the host sends the same
       * definition again. After a 200, heartbeats follow.
       */
      readonly kind: 'start' | 'register';
      /** Defaults to the route of the registration. */
      readonly heartbeatsVia?: string;
    } & Route)
  | { readonly kind: 'crash' }
  /** `deregister` also stops the host. `squat` registers the ID for a service of the other team. */
  | ({ readonly kind: 'deregister' | 'enter-maintenance' | 'leave-maintenance' | 'patch' | 'squat' } & Route)
);

export interface AgentStep {
  /** `return` ends any of the faults. `rebuild` starts an empty client agent of the same name at a new address. */
  readonly kind: 'cut-off' | 'cut-from-gateways' | 'kill' | 'leave' | 'return' | 'rebuild';
  readonly agent: string;
}

export type Step =
  | HostStep
  | AgentStep
  | { readonly kind: 'change-leader' }
  /** An operator reads the lists of `/v1/agent/*`. */
  | { readonly kind: 'list'; readonly via: string }
  /** Only this step takes time. Other steps overlap, unless they have the same ID or agent. */
  | { readonly kind: 'wait'; readonly ms: number };

/** @returns undefined if the route leaves the choice to the cluster */
export function agentOf({ node, via }: Route): string | undefined {
  return GATEWAYS.includes(via) ? node : via;
}

export function describeStep(step: Step): string {
  if (step.kind === 'wait') return `wait ${step.ms / 1000} s`;
  return [
    step.kind,
    'id' in step && step.id,
    'agent' in step && step.agent,
    'via' in step && `via ${step.via}`,
    'node' in step && `naming ${step.node}`,
    'heartbeatsVia' in step && `with heartbeats via ${step.heartbeatsVia}`,
  ]
    .filter(Boolean)
    .join(' ');
}
