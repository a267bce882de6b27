/** While the daemon is unreachable, takes the health of containers from their ports. */

import { inParallel } from '../../../../shared/async/in-parallel.ts';
import { type Clock, repeat, type Timer } from '../../../../shared/env.ts';
import { joinHostPort } from '../../../../shared/formats/go-errors.ts';
import { type CheckResult, critical, passing } from '../../checks/types.ts';
import type { LocalAgent } from '../../registrar/types.ts';
import { ownDefinition } from './agent-services.ts';
import { labelCheckId, mirrorCheckId } from './container-instances.ts';
import { identityOf } from './instance-identity.ts';

export interface PortProbesOptions {
  readonly local: LocalAgent;
  readonly clock: Clock;
  /** Opens one TCP connection to `host:port`. Never rejects. */
  readonly probe: (address: string, signal: AbortSignal) => Promise<CheckResult>;
  readonly isUnreachable: () => boolean;
  /** Called after each round without the daemon, with the results by service ID. Never rejects. */
  readonly onResults: (results: ReadonlyMap<string, CheckResult>) => Promise<void>;
}

interface Port {
  readonly address: string;
  /** Whether it has accepted a connection. Undefined if it has not been tried while Docker reported a running container. */
  hasResponded?: boolean;
  failures: number;
}

const INTERVAL_MS = 5000;
/** A port that has never responded is tried in each of this many rounds, and then in one of this many. */
const SILENT_ROUNDS = 12;
const FAILURES_BEFORE_CRITICAL = 2;
const PARALLEL_PROBES = 32;
const NETWORK_CHECKS = new Set(['http', 'tcp', 'udp', 'grpc', 'h2ping']);

/** Docker's proxy can accept connections for a dead container, so this claims no more. */
const OPEN = passing("Docker is unreachable, and the container's port is open");
const CLOSED = critical("Docker is unreachable, and the container's port does not respond");

/** Invariant: `#results` is empty while the daemon is reachable, and never raises a status that Docker has reported. */
export class PortProbes {
  readonly #options: PortProbesOptions;
  #ports = new Map<string, Port>();
  readonly #results = new Map<string, CheckResult>();

  constructor(options: PortProbesOptions) {
    this.#options = options;
  }

  start(signal: AbortSignal): Timer {
    return repeat(this.#options.clock, INTERVAL_MS, () => this.#round(signal));
  }

  /** @param reported the last health that Docker has reported */
  healthOf(id: string, reported: CheckResult): CheckResult {
    if (!this.#options.isUnreachable()) this.#results.clear();
    return (reported.status === 'passing' && this.#results.get(id)) || reported;
  }

  async #round(signal: AbortSignal): Promise<void> {
    const { isUnreachable, local, onResults, probe } = this.#options;
    this.#ports = new Map([...local.services().keys()].flatMap((id) => this.#portOf(id)));
    for (const id of this.#results.keys()) if (!this.#ports.has(id)) this.#results.delete(id);
    const wasUnreachable = isUnreachable();
    await inParallel([...this.#ports], PARALLEL_PROBES, async ([id, port]) => {
      // A healthy container's port can be out of the agent's reach, such as the host's loopback from a container.
      const isDue = wasUnreachable
        ? port.hasResponded !== false
        : !port.hasResponded && (port.failures < SILENT_ROUNDS || ++port.failures % SILENT_ROUNDS === 0);
      if (!isDue) return;
      const { isRefused, status } = await probe(port.address, signal);
      if (status === 'passing') Object.assign(port, { hasResponded: true, failures: 0 });
      else if (!wasUnreachable) Object.assign(port, { hasResponded: false, failures: port.failures + 1 });
      else if (port.hasResponded || isRefused) port.failures++;
      if (!wasUnreachable) return;
      if (status === 'passing') this.#results.set(id, OPEN);
      else if (port.failures >= FAILURES_BEFORE_CRITICAL) this.#results.set(id, CLOSED);
    });
    if (signal.aborted || !isUnreachable()) this.#results.clear();
    else await onResults(this.#results);
  }

  /** Omits instances that have a network check, or that Docker has reported as critical. */
  #portOf(id: string): [string, Port][] {
    const { local } = this.#options;
    const own = ownDefinition(local, id);
    const mirror = local.checks().get(mirrorCheckId(id));
    if (own === undefined || !identityOf(own)?.port.endsWith('/tcp')) return [];
    if (mirror?.Status !== 'passing' && mirror?.Output !== CLOSED.output) return [];
    if (NETWORK_CHECKS.has(local.checks().get(labelCheckId(id))?.Type ?? '')) return [];
    const address = joinHostPort(own.Definition.Address ?? '', own.Definition.Port ?? 0);
    const known = this.#ports.get(id);
    return [[id, known?.address === address ? known : { address, failures: 0 }]];
  }
}
