/** Records registration requests and checks every committed state against them. */

import { nameKey } from '../../node/state/byte-text.ts';
import { instancesOn } from '../../node/state/instances.ts';
import type { Store } from '../../node/state/store.ts';

/** How long a request with an unknown outcome may still take effect. */
const UNKNOWN_OUTCOME_MS = 20_000;

interface RecordedRequest {
  readonly kind: 'register' | 'deregister';
  readonly startMs: number;
  endMs: number;
  isDone: boolean;
}

export class Violation extends Error {
  override readonly name = 'Violation';
}

/**
 * Tracks floating services by ID. Acknowledged requests must persist, and unrequested changes must not occur.
 */
export class History {
  readonly #requests = new Map<string, RecordedRequest[]>();
  readonly #ids: readonly string[];
  readonly #nowMs: () => number;

  constructor(ids: readonly string[], nowMs: () => number) {
    this.#ids = ids;
    this.#nowMs = nowMs;
  }

  /** Records a request and its outcome. */
  async follow(kind: RecordedRequest['kind'], id: string, request: Promise<unknown>): Promise<boolean> {
    const recorded: RecordedRequest = {
      kind,
      startMs: this.#nowMs(),
      endMs: Number.POSITIVE_INFINITY,
      isDone: false,
    };
    this.#requests.set(id, [...(this.#requests.get(id) ?? []), recorded]);
    try {
      await request;
      recorded.isDone = true;
      recorded.endMs = this.#nowMs();
    } catch {
      recorded.endMs = this.#nowMs() + UNKNOWN_OUTCOME_MS;
    }
    return recorded.isDone;
  }

  /**
   * 'gone' after an acknowledged deregistration and 'there' after an acknowledged registration. Undefined if
   * an opposite request overlaps.
   */
  expectation(id: string): 'gone' | 'there' | undefined {
    const recorded = this.#requests.get(id) ?? [];
    if (recorded.length === 0) return 'gone';
    for (const [kind, other, expected] of [
      ['deregister', 'register', 'gone'],
      ['register', 'deregister', 'there'],
    ] as const) {
      const done = recorded.findLast((request) => request.kind === kind && request.isDone);
      if (done === undefined) continue;
      if (!recorded.some((request) => request.kind === other && request.endMs > done.startMs))
        return expected;
    }
    return undefined;
  }

  /** @throws Violation */
  check({ tables }: Store): void {
    const owners = new Map<string, string[]>();
    tables.nodes.scan({ from: '', to: undefined }, ({ key, node, checks }) => {
      for (const { service, checks: own } of instancesOn(tables, key)) {
        if (!this.#ids.includes(service.ID)) continue;
        owners.set(service.ID, [...(owners.get(service.ID) ?? []), node.Node]);
        const critical = [...checks, ...own].find(({ Status }) => Status === 'critical');
        if (critical !== undefined)
          throw new Violation(`${service.ID} is critical on ${node.Node} by ${critical.CheckID}`);
      }
      return true;
    });
    for (const id of this.#ids) {
      const found = owners.get(id) ?? [];
      const placed = tables.floating.get(nameKey(id))?.node;
      if (found.length > 1) throw new Violation(`${id} is doubled: ${found.join(', ')}`);
      if (found[0] !== placed) throw new Violation(`${id} is at ${found[0]} and placed at ${placed}`);
      const expected = this.expectation(id);
      if (expected === 'gone' && placed !== undefined) throw new Violation(`${id} is back from the dead`);
      if (expected === 'there' && placed === undefined) throw new Violation(`${id} is lost`);
    }
  }
}
