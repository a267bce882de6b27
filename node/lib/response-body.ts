/** Reads a response body within a size limit, whole or as a stream of JSON lines. */

const NEWLINE = 0x0a;

/** @throws Error `SENDER returned more than N bytes` */
export async function readText(
  body: AsyncIterable<Uint8Array>,
  maxBytes: number,
  sender: string,
): Promise<string> {
  return (await readBytes(body, maxBytes, `${sender} returned more than ${maxBytes} bytes`)).toString();
}

/** @throws Error with the message `tooLarge` */
export async function readBytes(
  body: AsyncIterable<Uint8Array>,
  maxBytes: number,
  tooLarge: string,
): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of body) {
    length += chunk.length;
    if (length > maxBytes) throw new Error(tooLarge);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Yields one parsed value per line. @throws Error for a line that is too long, malformed or cut off */
export async function* readJsonLines(
  body: AsyncIterable<Uint8Array>,
  maxLineBytes: number,
): AsyncGenerator<unknown> {
  let parts: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of body) {
    for (let start = 0; start < chunk.length;) {
      const newline = chunk.indexOf(NEWLINE, start);
      const end = newline < 0 ? chunk.length : newline;
      parts.push(chunk.subarray(start, end));
      length += end - start;
      start = end + 1;
      if (length > maxLineBytes) throw new Error(`an event exceeds ${maxLineBytes} bytes`);
      if (newline < 0) break;
      if (length > 0) yield JSON.parse(Buffer.concat(parts).toString());
      parts = [];
      length = 0;
    }
  }
  if (length > 0) throw new Error('the stream ended within an event');
}
