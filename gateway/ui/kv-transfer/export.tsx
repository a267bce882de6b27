/** Downloads a folder in the format of `proconsul kv export`, after showing what the file will hold. */

import { useEffect, useState } from 'preact/hooks';
import { messageOf } from '../../../shared/errors.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { renderKvExport } from '../../../shared/model/kv-export.ts';
import type { CallApi } from '../api.ts';
import { download } from '../components/download.ts';
import { Messages } from '../components/messages.tsx';
import { Note, PageHead } from '../components/parts.tsx';
import { byteSize, pluralize } from '../format.ts';
import { keyPath } from '../kv/kv-key.ts';
import { useScope } from '../scope.ts';
import { exactFlagsOf } from './entries.ts';

/** A tab holds several copies of the response. */
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;

interface Export {
  readonly json: string;
  readonly count: number;
  readonly isPartial: boolean;
}

/** @param back the folder's URL */
export function KvExport({ folder, back }: { folder: string; back: string }) {
  const { announce, call, clock, dc, go } = useScope();
  const [found, setFound] = useState<Export | string>();
  useEffect(() => {
    const controller = new AbortController();
    setFound(undefined);
    readFolder(call, dc, folder, controller.signal).then(
      setFound,
      (error: unknown) => controller.signal.aborted || setFound(messageOf(error)),
    );
    return () => controller.abort();
  }, [call, dc, folder]);
  const save = ({ count, isPartial, json }: Export): void => {
    const name = ['kv', dc, ...folder.split('/'), isPartial && 'partial'].filter(Boolean).join('-');
    download(clock, `${name}.json`, json);
    announce(`Exported ${pluralize(count, 'key')}`);
    go(back);
  };
  return (
    <>
      <PageHead title={folder === '' ? 'Export all keys' : `Export ${folder}`} />
      {found === undefined && (
        <p class="quiet loading" role="status">
          Loading…
        </p>
      )}
      {typeof found === 'string' && <Messages title="Nothing was exported" lines={[found]} />}
      {typeof found === 'object' && found.isPartial && (
        <Note status="warning" title="This export is incomplete">
          It omits the keys that the token cannot read.
        </Note>
      )}
      <div class="actions">
        {typeof found === 'object' && (
          <button class="primary" type="button" disabled={found.count === 0} onClick={() => save(found)}>
            Download {pluralize(found.count, 'key')}
          </button>
        )}
        <a class="button" href={back}>
          Cancel
        </a>
        {typeof found === 'object' && (
          <p class="quiet">{byteSize(found.json.length)} of JSON, not encrypted</p>
        )}
      </div>
    </>
  );
}

async function readFolder(call: CallApi, dc: string, folder: string, signal: AbortSignal): Promise<Export> {
  const request = {
    path: `/v1/kv/${keyPath(folder)}`,
    query: { dc, recurse: true },
    maxBytes: MAX_RESPONSE_BYTES,
  };
  const { isFound, isPartial, text } = await call({ ...request, signal });
  const entries = isFound ? (parseUint64Json(text) as KvEntry[]) : [];
  for (const { Flags } of entries) exactFlagsOf(Flags);
  return { json: renderKvExport(entries), count: entries.length, isPartial };
}
