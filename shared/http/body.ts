/** HTTP bodies that are buffered when small and streamed when large. Uses only Web APIs. */

export type Body = Uint8Array | ReadableStream<Uint8Array>;

/**
 * Buffers a body of up to `limitBytes`. Rejects if the stream fails.
 *
 * @param mayHold called with the size of each chunk. False stops buffering, like the limit.
 * @returns the bytes, or a stream of the whole body if it exceeds the limit
 */
export async function collect(
  body: Body,
  limitBytes: number,
  mayHold?: (bytes: number) => boolean,
): Promise<Body> {
  if (body instanceof Uint8Array) return body;
  const reader = body.getReader();
  const chunks: Uint8Array[] = [];
  let size = 0;
  while (size <= limitBytes) {
    const { done, value } = await reader.read();
    if (done) return concatChunks(chunks, size);
    chunks.push(value);
    size += value.length;
    if (mayHold?.(value.length) === false) break;
  }
  return new ReadableStream({
    pull: async (sink) => {
      const buffered = chunks.shift();
      if (buffered !== undefined) return sink.enqueue(buffered);
      const { done, value } = await reader.read();
      if (done) sink.close();
      else sink.enqueue(value);
    },
    cancel: (reason) => reader.cancel(reason),
  });
}

/** Concatenates chunks whose lengths add up to `size`. */
export function concatChunks(chunks: readonly Uint8Array[], size: number): Uint8Array {
  const only = chunks[0];
  if (chunks.length === 1 && only !== undefined) return only;
  const all = new Uint8Array(size);
  let at = 0;
  for (const chunk of chunks) {
    all.set(chunk, at);
    at += chunk.length;
  }
  return all;
}

/**
 * Returns the bytes in an allocation of their own size. A small `Buffer` is a view of a much larger one, all of which
 * a cache would keep alive without counting it.
 */
export function compactBytes(bytes: Uint8Array): Uint8Array {
  return bytes.byteLength === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes);
}
