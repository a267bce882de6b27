/** The context available to every page, and hooks for live data. */

import { createContext } from 'preact';
import { useContext, useEffect, useLayoutEffect, useMemo, useReducer, useRef, useState } from 'preact/hooks';
import type { Clock } from '../../shared/env.ts';
import { REQUIREMENTS } from '../../shared/model/api/requirements.ts';
import { absenceText, type Backend, lacks } from '../../shared/model/api/support.ts';
import { AbsenceError, type ApiRequest, type ApiResponse, type CallApi } from './api.ts';
import type { Live } from './live/live.ts';
import type { Visit } from './visit.ts';

export interface Scope {
  readonly visit: Visit;
  readonly dc: string;
  /** `http://127.0.0.1:8500`, for command lines that the user may copy. */
  readonly origin: string;
  /** Set if a gateway serves the page. 0 if it does not listen for DNS. */
  readonly dnsPort?: number | undefined;
  /** Fails with `AbsenceError` if the cluster lacks the operation. So do watches. */
  readonly call: CallApi;
  readonly backend: Backend;
  /** Starts a watch. Pages call it through `useLive`. Its identity changes with the token. */
  readonly watch: <T>(
    request: ApiRequest,
    read: (response: ApiResponse) => T,
    onChange: () => void,
  ) => Live<T>;
  /** Builds the encoded URL of a page in this datacenter: `href('services', name)`. */
  href(section: string, ...parts: readonly string[]): string;
  /** Navigates, unless the user has left the page that obtained this function. `isReplacing` replaces the current history entry. */
  go(address: string, isReplacing?: boolean): void;
  /** The parameters in the URL's query and fragment, which hold the page's filters. */
  readonly query: URLSearchParams;
  /**
   * Sets query parameters in the URL, so that they survive reloads and can be shared. '' removes a parameter.
   */
  narrow(parameters: Readonly<Record<string, string>>): void;
  /** Sets the document title. */
  setTitle(title: string): void;
  readonly clock: Clock;
  openTokenDialog(): void;
  /** Shows a notice and announces it to screen readers. One with an Undo link stays longer. */
  announce(text: string, undoUrl?: string): void;
}

export interface PageProps {
  /** The decoded path segments after the section: `['web']` for `/ui/dc1/services/web`. */
  readonly parts: readonly string[];
}

export const ScopeContext = createContext<Scope | undefined>(undefined);

export function useScope(): Scope {
  const scope = useContext(ScopeContext);
  if (scope === undefined) throw new Error('there is no scope around this component');
  return scope;
}

/** Watches a request while the component is mounted, and re-renders it on every change. */
export function useLive<T>(request: ApiRequest, read: (response: ApiResponse) => T): Live<T> {
  const { watch } = useScope();
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  const live = useMemo(
    () => watch(request, read, () => redraw(undefined)),
    [watch, request.path, JSON.stringify(request.query)],
  );
  // Close synchronously to free the blocking-query slot for other watches.
  useLayoutEffect(() => () => live.close(), [live]);
  return live;
}

/** Keeps a watch that may be polled from lagging behind a related one. @param index of that one's response */
export function useRefreshOnChange(index: number | undefined, refresh: () => void): void {
  const seen = useRef(index);
  useEffect(() => {
    if (seen.current !== undefined && seen.current !== index) refresh();
    seen.current = index;
  }, [index, refresh]);
}

/** Returns a part of the visit, and re-renders the component when it changes. */
export function useVisit<T>(visit: Visit, select: () => T): T {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  const selected = select();
  useLayoutEffect(() => {
    const check = () => select() !== selected && redraw(undefined);
    check();
    return visit.subscribe(check);
  });
  return selected;
}

/** Undefined discards the draft. */
export type SetDraft<T> = (next: T | undefined | ((before: T | undefined) => T | undefined)) => void;

/**
 * Holds a form's unsaved input, with the version that it is based on. A draft survives navigation and the end of a
 * token, makes the browser ask before it leaves the UI, and ends with the visit.
 *
 * @param name identifies the form and its object within the datacenter
 * @returns the draft, its setter, and `Visit.endDraft` for this version of it
 */
export function useDraft<T extends object>(name: string): [T | undefined, SetDraft<T>, () => boolean] {
  const { dc, visit } = useScope();
  const id = draftId(dc, name);
  const read = () => visit.drafts.get(id) as T | undefined;
  const draft = useVisit(visit, read);
  return [
    draft,
    (next) => visit.setDraft(id, typeof next === 'function' ? next(read()) : next),
    () => visit.endDraft(id, draft),
  ];
}

export const draftId = (dc: string, name: string): string => `${dc} ${name}`;

/** Returns the error that an operation would fail with, if the cluster is known to lack it. */
export function useAbsence(operation: keyof typeof REQUIREMENTS): AbsenceError | undefined {
  const { backend } = useScope();
  const needed = REQUIREMENTS[operation];
  return needed && lacks(backend, needed) ? new AbsenceError(absenceText(backend, needed)) : undefined;
}

/** Returns the time in Unix milliseconds and re-renders the component every `everyMs`. */
export function useNow(everyMs = 10_000): number {
  const { clock } = useScope();
  const [nowMs, setNowMs] = useState(() => clock.nowMs());
  useEffect(() => {
    const timer = clock.setTimer(everyMs, () => setNowMs(clock.nowMs()));
    return () => timer.cancel();
  }, [clock, everyMs, nowMs]);
  return nowMs;
}
