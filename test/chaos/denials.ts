/**
 * A client whose writes each affect an object of their own, so that the final state refutes any false claim that one was
 * not applied. The other clients' objects are overwritten, and only the linearizability check can refute their claims.
 */

import { eventually } from '../../shared/testing/eventually.ts';
import { pace } from '../timing.ts';
import type { Exchange, Outcome } from './exchange.ts';
import type { Workload } from './kv-clients.ts';
import type { Denial } from './run-history.ts';

type Write = Omit<Exchange, 'timeoutMs'>;
type Send = (exchange: Exchange) => Promise<Outcome>;

/** A write that was denied, and how to find out whether it took effect. */
interface Claim {
  readonly text: string;
  readonly path: string;
  readonly showsEffect: (status: number, body: string) => boolean;
}

const PAUSE_MS = 100;

export class DenialClient {
  readonly #workload: Workload;
  readonly #send: Send;
  readonly #claims: Claim[] = [];

  /** @param send should give up during a fault instead of outlasting it */
  constructor(workload: Workload, send: Send) {
    this.#workload = workload;
    this.#send = send;
  }

  async run(): Promise<void> {
    const { stop, target, timeoutMs } = this.#workload;
    for (let turn = 0; !stop.aborted; turn++) {
      const key = `/v1/kv/denied/${turn}`;
      if (await this.#write({ method: 'PUT', path: key, body: 'x' }, key, (status) => status === 200))
        await this.#write({ method: 'DELETE', path: key }, key, (status) => status === 404);
      const body = JSON.stringify({ NodeChecks: [] });
      const created = await target.send({ method: 'PUT', path: '/v1/session/create', body, timeoutMs });
      if (created.kind === 'answered' && created.status === 200) {
        const { ID } = JSON.parse(created.text) as { ID: string };
        const destroy: Write = { method: 'PUT', path: `/v1/session/destroy/${ID}` };
        await this.#write(destroy, `/v1/session/info/${ID}`, (_, text) => !text.includes(ID));
      }
      await pace(PAUSE_MS);
    }
  }

  /** Call after the cluster has recovered. */
  async results(): Promise<Denial[]> {
    const { target, timeoutMs } = this.#workload;
    const denials: Denial[] = [];
    for (const { path, showsEffect, text } of this.#claims) {
      const read = await eventually(async () => {
        const outcome = await target.send({ method: 'GET', path: `${path}?consistent`, timeoutMs });
        return outcome.kind === 'answered' && outcome;
      }, `${path} to be read`);
      denials.push({ text, wasApplied: showsEffect(read.status, read.text) });
    }
    return denials;
  }

  /** @returns whether the write was acknowledged */
  async #write(write: Write, path: string, showsEffect: Claim['showsEffect']): Promise<boolean> {
    const outcome = await this.#send({ ...write, timeoutMs: this.#workload.timeoutMs });
    if (outcome.kind === 'failed') {
      this.#claims.push({ text: `${write.method} ${write.path} got ${outcome.reason}`, path, showsEffect });
      this.#workload.recorder.denied++;
    }
    return outcome.kind === 'answered' && outcome.status === 200;
  }
}
