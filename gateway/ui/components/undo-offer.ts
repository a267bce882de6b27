/** Tells whether undo is on, and offers it in the notice about a deletion. */

import type { UndoStatus } from '../../../shared/model/undo.ts';
import { parseJson } from '../api.ts';
import type { Live } from '../live/live.ts';
import { useLive, useScope } from '../scope.ts';

const TIMEOUT_MS = 2000;

/** Polled, because every write would end a blocking query. */
export function useUndoStatus(): Live<UndoStatus> {
  return useLive(
    {
      path: '/v1/undo/status',
      query: { dc: useScope().dc },
      isPolled: true,
      everyMs: 60_000,
      isConfiguration: true,
    },
    (response) => parseJson(response) as UndoStatus,
  );
}

/**
 * @param selectors parameters of the undo page
 * @param remove resolves to the text of the notice, or to undefined if it deleted nothing
 */
type DeleteWithOffer = (
  selectors: Record<string, string> | string[][],
  remove: () => Promise<string | undefined>,
) => Promise<void>;

export function useUndoOffer(): DeleteWithOffer {
  const { announce, call, dc, href } = useScope();
  const readIndex = () =>
    call({ path: '/v1/undo/status', query: { dc }, timeoutMs: TIMEOUT_MS })
      .then((response) => (parseJson(response) as UndoStatus | undefined)?.Enabled && response.index)
      // The deletion does not depend on the offer.
      .catch(() => undefined);
  return async (selectors, remove) => {
    // The indexes around the deletion select it, whatever the browser's clock says.
    const before = await readIndex();
    const text = await remove();
    if (text === undefined) return;
    announce(text);
    const after = before && (await readIndex());
    if (!before || !after) return;
    const range = `min-index=${before + 1}&max-index=${after}`;
    announce(text, `${href('timeline', 'undo')}?${range}&${new URLSearchParams(selectors)}`);
  };
}
