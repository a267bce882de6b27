/** Downloads a folder in the format of `proconsul kv export`, after showing what the file will hold. */

import { useState } from 'preact/hooks';
import { messageOf } from '../../../shared/errors.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { renderKvExport } from '../../../shared/model/kv-export.ts';
import { ApiError, type CallApi } from '../api.ts';
import { download } from '../components/download.ts';
import { Messages } from '../components/messages.tsx';
import { Loaded, Note, PageHead } from '../components/parts.tsx';
import { byteSize, pluralize } from '../format.ts';
import { keyPath } from '../kv/kv-key.ts';
import { useRead } from '../live/use-read.ts';
import { useScope } from '../scope.ts';
import { exactFlagsOf, MAX_FILE_BYTES } from './entries.ts';

interface Export {
  readonly json: string;
  readonly count: number;
  readonly isPartial: boolean;
}

/** @param back the folder's URL */
export function KvExport({ folder, back }: { folder: string; back: string }) {
  const { announce, call, clock, dc, go } = useScope();
  const preview = useRead((signal) => readFolder(call, dc, folder, signal), [folder]);
  const [isReading, setReading] = useState(false);
  const [failure, setFailure] = useState<string>();
  // The file holds the keys as they are now, however long the page has been open.
  const save = async (): Promise<void> => {
    setFailure(undefined);
    setReading(true);
    const { count, isPartial, json } = await readFolder(call, dc, folder).finally(() => setReading(false));
    const name = ['kv', dc, ...folder.split('/'), isPartial && 'partial'].filter(Boolean).join('-');
    download(clock, `${name}.json`, json);
    announce(`Exported ${pluralize(count, 'key')}`);
    go(back);
  };
  return (
    <>
      <PageHead title={folder === '' ? 'Export all keys' : `Export ${folder}`} />
      <Messages title="Nothing was exported" lines={failure ? [failure] : []} />
      <Loaded live={preview}>
        {({ count, isPartial, json }) => (
          <>
            {isPartial && (
              <Note status="warning" title="This export is incomplete">
                It omits the keys that the token cannot read.
              </Note>
            )}
            <div class="actions">
              <button
                class="primary"
                type="button"
                disabled={count === 0 || isReading}
                onClick={() => save().catch((error) => setFailure(messageOf(error)))}
              >
                Download {pluralize(count, 'key')}
              </button>
              <a class="button" href={back}>
                Cancel
              </a>
              <p class="quiet">
                {byteSize(json.length)} of JSON, not encrypted. Download reads the keys again.
              </p>
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}

async function readFolder(call: CallApi, dc: string, folder: string, signal?: AbortSignal): Promise<Export> {
  const request = {
    path: `/v1/kv/${keyPath(folder)}`,
    query: { dc, recurse: true },
    maxBytes: MAX_FILE_BYTES,
  };
  const { isFound, isPartial, text } = await call({ ...request, ...(signal && { signal }) });
  const entries = isFound ? (parseUint64Json(text) as KvEntry[]) : [];
  for (const { Flags } of entries) exactFlagsOf(Flags);
  const json = renderKvExport(entries);
  if (new Blob([json]).size > MAX_FILE_BYTES) throw new ApiError(413, 'The file would be too large.');
  return { json, count: entries.length, isPartial };
}
