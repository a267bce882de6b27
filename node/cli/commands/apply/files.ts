/** Finds, decodes and parses the input files of `apply`. */

import { isAscii, isUtf8 } from 'node:buffer';
import { createReadStream, readdirSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { messageOf } from '../../../../shared/errors.ts';
import { systemText } from '../../../../shared/go-errors.ts';
import { parseHcl } from '../../../../shared/hcl.ts';
import { decodeText } from '../../../../shared/node/text-file.ts';
import { readCsv } from '../../../../shared/targets/csv.ts';
import { readDocument, readJsonDocument } from '../../../../shared/targets/document.ts';
import {
  declaredEncoding,
  formatOf,
  formatOfName,
  type Input,
  invalidInput,
  MAX_ENTRIES,
  MAX_INPUT_BYTES,
  mergeInputs,
  rejectWorkbook,
  TOO_LARGE,
  TOO_MANY,
} from '../../../../shared/targets/input.ts';

/**
 * @param encoding of the files without a byte order mark; '' is UTF-8
 * @param onSkipped called for each file in a directory that has no supported extension
 * @throws Error if a file cannot be read or the input is too large
 */
export async function readInput(
  paths: readonly string[],
  encoding: string,
  onSkipped: (file: string) => void,
): Promise<Input> {
  const decode = decoderFor(encoding);
  const contents = await readFiles(paths, onSkipped).catch((error: NodeJS.ErrnoException) => {
    throw error.path === undefined ? error : new Error(`open ${error.path}: ${systemText(error)}`);
  });
  const inputs: Input[] = [];
  for (const [file, bytes] of contents) {
    rejectWorkbook(bytes, file);
    inputs.push(
      await parse(decode(bytes, file), file).catch((error) => invalidInput(file, messageOf(error))),
    );
  }
  const input = mergeInputs(inputs);
  if (input.services.length + input.keys.length > MAX_ENTRIES) throw new Error(TOO_MANY);
  return input;
}

async function readFiles(
  paths: readonly string[],
  onSkipped: (file: string) => void,
): Promise<Map<string, Uint8Array>> {
  const visited = new Set<string>();
  const files = paths.flatMap((path) =>
    statSync(path).isDirectory() ? filesIn(path, visited, onSkipped) : path,
  );
  const contents = new Map<string, Uint8Array>();
  let remainingBytes = MAX_INPUT_BYTES;
  for (const file of files) {
    // The read itself is bounded, because a pipe has no size.
    const bytes = await buffer(createReadStream(file, { end: remainingBytes }));
    remainingBytes -= bytes.length;
    if (remainingBytes < 0) throw new Error(`${file}: ${TOO_LARGE}`);
    contents.set(file, bytes);
  }
  return contents;
}

/** Follows symbolic links. Ignores hidden files and the `~$` lock files of Excel. */
function filesIn(directory: string, visited: Set<string>, onSkipped: (file: string) => void): string[] {
  if (visited.has(realpathSync(directory))) return [];
  visited.add(realpathSync(directory));
  return readdirSync(directory)
    .filter((name) => !/^(\.|~\$)/.test(name))
    .sort()
    .flatMap((name) => {
      const path = join(directory, name);
      if (statSync(path).isDirectory()) return filesIn(path, visited, onSkipped);
      if (formatOfName(name) !== undefined) return path;
      onSkipped(path);
      return [];
    });
}

function decoderFor(encoding: string): (bytes: Uint8Array, file: string) => string {
  const decoder = new TextDecoder(encoding.replace(/^cp936$/i, 'gbk') || 'utf-8', { fatal: true });
  return (bytes, file) => {
    const isUnicode = decoder.encoding === 'utf-8' || declaredEncoding(bytes) !== undefined;
    // Windows-1252 accepts any bytes and would garble UTF-8. Short GBK text can be valid UTF-8 by chance.
    if (!isUnicode && decoder.encoding === 'windows-1252' && isUtf8(bytes) && !isAscii(bytes))
      return decodeText(bytes, file);
    try {
      if (isUnicode) return decodeText(bytes, file);
      // Without `stream`, some Node.js releases decode Windows-1252 as ISO-8859-1.
      return (decoder.decode(bytes, { stream: true }) + decoder.decode()).replaceAll('\r\n', '\n');
    } catch (error) {
      if (!isUnicode) throw new Error(`${file}: the file is not valid ${encoding}`);
      throw new Error(
        `${messageOf(error)}\nTo read another encoding, pass -encoding=gbk or -encoding=windows-1252.`,
      );
    }
  };
}

async function parse(text: string, file: string): Promise<Input> {
  switch (formatOf(file, text)) {
    case 'csv':
      return readCsv(text, file);
    case 'json':
      return readJsonDocument(text, file);
    case 'hcl':
      return readDocument(parseHcl(text), file, () => parseHcl(text, String));
    case 'yaml': {
      const { parseYaml } = await import('./yaml.ts');
      return mergeInputs(parseYaml(text).map((document) => readDocument(document, file)));
    }
  }
}
