/**
 * What a gateway tells the cluster about itself, so that no TTL check expires because this gateway was down. Uses no
 * clock or I/O.
 */

import { GATEWAY_HEADER } from '../../shared/http/request-id.ts';
import { derivedHeaders } from '../http/headers.ts';
import type { HeaderList } from '../http/message.ts';

/** Covers the jitter of the poll interval, and a poll that has to try a second agent. */
const POLL_JITTER = 1.2;
const MAX_POLL_MS = 1500;

export class Presence {
  readonly #name: string;
  readonly #maxGapMs: number;
  readonly #withName: (headers: HeaderList) => HeaderList;
  #upSinceMs = 0;
  #listedMs = Number.NEGATIVE_INFINITY;
  #isReporting = false;

  /** @param name the same after a restart, if possible */
  constructor(name: string, pollMs: number) {
    this.#name = encodeURIComponent(name);
    this.#maxGapMs = POLL_JITTER * pollMs + MAX_POLL_MS;
    this.#withName = derivedHeaders((headers) => [...headers, GATEWAY_HEADER, this.#name]);
  }

  /** The header of a poll. */
  report(nowMs: number): HeaderList {
    this.#noteGap(nowMs);
    const upMs = Math.round(nowMs - this.#upSinceMs);
    // Agents of 0.11.0 require a third part.
    return [GATEWAY_HEADER, `${this.#name} ${upMs} ${upMs}`];
  }

  /** @param isReporting whether the agents pass this gateway's reports on */
  listed(isReporting: boolean, nowMs: number): void {
    this.#noteGap(nowMs);
    this.#listedMs = nowMs;
    this.#isReporting = isReporting;
  }

  /** The headers of a heartbeat or registration. A gateway that the leader cannot hear stays anonymous. */
  named(headers: HeaderList): HeaderList {
    return this.#isReporting ? this.#withName(headers) : headers;
  }

  /** The process has just started, hung or reached no agent. */
  #noteGap(nowMs: number): void {
    if (nowMs - this.#listedMs > this.#maxGapMs) this.#upSinceMs = nowMs;
  }
}
