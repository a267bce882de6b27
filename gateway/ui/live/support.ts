/** Keeps the decision about what the cluster supports current, and applies it to every request of the UI. */

import type { Clock, Timer } from '../../../shared/env.ts';
import { REQUIREMENTS } from '../../../shared/model/api/requirements.ts';
import {
  absenceIn,
  absenceText,
  type Backend,
  lacks,
  type ProbeResponse,
  probeBackend,
  requirementOf,
  suggestsAbsence,
  UNKNOWN_BACKEND,
} from '../../../shared/model/api/support.ts';
import { AbsenceError, ApiError, type CallApi } from '../api.ts';

/** An upgrade, a migration or its rollback can replace the cluster behind an open page. */
const PROBE_INTERVAL_MS = 60_000;
const RETRY_MS = 10_000;
const TIMEOUT_MS = 5000;

/** Invariant: only a conclusive probe changes `backend`. */
export class Support {
  backend: Backend = UNKNOWN_BACKEND;
  #probed: Promise<unknown> = Promise.resolve();

  /** Probes now and periodically. @returns a function that stops it */
  follow(call: CallApi, clock: Clock, onChange: () => void, isVisible = () => !document.hidden): () => void {
    const controller = new AbortController();
    const { signal } = controller;
    let timer: Timer | undefined;
    const get = async (path: string, query = {}): Promise<ProbeResponse> => {
      const { isFound, isPartial, text } = await call({ path, query, signal, timeoutMs: TIMEOUT_MS });
      return { status: isFound ? 200 : 404, isPartial, text };
    };
    const probe = async (isWanted: boolean) => {
      // A failed probe is no evidence.
      const found = isWanted ? await probeBackend(get).catch(() => undefined) : undefined;
      if (signal.aborted) return;
      timer = clock.setTimer(found ? PROBE_INTERVAL_MS : RETRY_MS, () => {
        this.#probed = probe(isVisible());
      });
      if (found === undefined || JSON.stringify(found) === JSON.stringify(this.backend)) return;
      this.backend = found;
      onChange();
    };
    this.#probed = probe(true);
    return () => {
      controller.abort();
      timer?.cancel();
    };
  }

  /** Makes a request for an operation that the cluster lacks fail with `AbsenceError`, so that no page reads it as empty. */
  guard(call: CallApi): CallApi {
    return async (request) => {
      const needed = requirementOf(REQUIREMENTS, request);
      if (needed === undefined) return call(request);
      if (lacks(this.backend, needed)) throw new AbsenceError(absenceText(this.backend, needed));
      const throwIfAbsent = async (status: number, text: string) => {
        if (!suggestsAbsence(status, text)) return;
        await this.#probed;
        const absence = absenceIn(this.backend, needed, status, text);
        if (absence !== undefined) throw new AbsenceError(absence, status);
      };
      const response = await call(request).catch(async (error: unknown) => {
        if (error instanceof ApiError) await throwIfAbsent(error.status, error.message);
        throw error;
      });
      if (response.isFound) return response;
      await throwIfAbsent(404, response.text);
      if (needed.reportsMissingObjects) return response;
      throw new ApiError(404, response.text);
    };
  }
}
