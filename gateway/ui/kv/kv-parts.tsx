/** Components shared by the KV pages. */

import { ApiError, explain } from '../api.ts';
import { Note, ServerText } from '../components/parts.tsx';
import { useScope } from '../scope.ts';
import { crumbsOf, kvParts } from './kv-key.ts';

/** The breadcrumbs of a key or folder. Empty at the root. */
export function Crumbs({ folder, isRoot }: { folder: string; isRoot: boolean }) {
  const { href } = useScope();
  return (
    <nav class="crumbs" aria-label="Folders">
      <ol>
        {(isRoot ? [] : crumbsOf(folder)).map(({ label, folder: target }) => (
          <li key={target}>
            <a href={href('kv', ...kvParts({ kind: 'folder', folder: target }))}>{label}</a>
          </li>
        ))}
      </ol>
    </nav>
  );
}

/** Shows the error of a failed write, if any. */
export function WriteFailure({ error }: { error: unknown }) {
  if (error === undefined) return null;
  if (!(error instanceof ApiError))
    return (
      <Note status="critical" title="Write failed">
        {String(error)}
      </Note>
    );
  const { title, advice } = explain(error);
  return (
    <Note status="critical" title={title}>
      {advice} <ServerText text={error.message} />
    </Note>
  );
}
