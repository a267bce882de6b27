/** Arguments that hold data, such as DATA of `kv put` or `-rules`: literal text, `@file`, or `-` for standard input. */

import { readFile } from 'node:fs/promises';
import { badBase64At } from '../../shared/base64.ts';
import { systemText } from '../../shared/go-errors.ts';
import { type CliIo, failingAs } from './command.ts';

/** @throws Error `Failed to read file: open x: no such file or directory`, `Failed to read stdin: …` */
export async function readData(argument: string, io: CliIo): Promise<Uint8Array> {
  if (argument === '-') return failingAs('Failed to read stdin', io.readStdin());
  if (!argument.startsWith('@')) return Buffer.from(argument);
  const path = argument.slice(1);
  return readFile(path).catch((error: unknown) => {
    throw new Error(`Failed to read file: open ${path}: ${systemText(error)}`);
  });
}

/** Like `readData`, decoded as UTF-8. */
export async function readText(argument: string, io: CliIo): Promise<string> {
  return Buffer.from(await readData(argument, io)).toString();
}

/** @throws Error with Go's message, such as `illegal base64 data at input byte 3` */
export function decodeBase64(text: string): Uint8Array {
  const badByte = badBase64At(text);
  if (badByte !== undefined) throw new Error(`illegal base64 data at input byte ${badByte}`);
  return Buffer.from(text, 'base64');
}
