/** Reads the leader's list of consumers. */

import { consumersPath } from '../../../shared/consumers/describe.ts';
import type { ConsumerList } from '../../../shared/model/consumers.ts';
import { type ApiError, type ApiResponse, parseJson } from '../api.ts';
import { useLive, useScope } from '../scope.ts';

export interface ConsumersState {
  readonly list: ConsumerList | undefined;
  /** Why the list is missing or outdated. */
  readonly error: ApiError | undefined;
}

/** The list changes with each report, which agents send every 30 s. */
const POLL_MS = 10_000;

/**
 * @param service '' for all
 * @param missing selects the names without an instance
 */
export function useConsumers(service: string, missing?: true): ConsumersState {
  // Counting may be off, so a failure concerns only this view and does not mark the page as outdated.
  const request = {
    path: consumersPath(service),
    query: { dc: useScope().dc, missing },
    everyMs: POLL_MS,
    isConfiguration: true as const,
    withoutLeader: 'fail' as const,
  };
  const { value, error } = useLive(request, readList);
  return { list: error?.status === 403 ? undefined : value, error };
}

/** @throws ApiError */
export function readList(response: ApiResponse): ConsumerList {
  return parseJson(response) as ConsumerList;
}
