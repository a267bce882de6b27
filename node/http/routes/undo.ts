/** `/v1/undo`. */

import { badRequest } from '../../../shared/errors.ts';
import { parseKinds } from '../../../shared/undo/selection.ts';
import { undoList, undoStatusGet } from '../../rpc/endpoints.ts';
import { PLAIN_READ, serveRead } from '../read.ts';
import { historySelectors } from './history.ts';
import { integerParameter, withoutNamespaces } from './parts.ts';

export const undoHandlers = withoutNamespaces({
  undoList(request) {
    const args = {
      ...historySelectors(request),
      kinds: parseKinds(request.query.all('kind')),
      minIndex: integerParameter(request, 'min-index') ?? 0,
      maxIndex: integerParameter(request, 'max-index') ?? 0,
      author: request.query.text('author'),
    };
    if (args.untilMs !== 0 && args.untilMs < args.sinceMs) throw badRequest('until must not be before since');
    return serveRead(request, undoList, args, PLAIN_READ);
  },
  undoStatus: (request) =>
    serveRead(request, undoStatusGet, { sinceMs: historySelectors(request).sinceMs }, PLAIN_READ),
});
