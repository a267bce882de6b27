/** The set of gossip keys, in memory and on disk: the first encrypts, all are tried for decryption. */

import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncDirectory } from '../lib/sync-directory.ts';

export const KEY_ERROR = {
  size: 'key size must be 16, 24 or 32 bytes',
  unknown: 'Requested key is not in the keyring',
  primary: 'Removing the primary key is not allowed',
} as const;

/** Bounded because every undecryptable packet costs one attempt per key. */
const MAX_KEYS = 64;

/** Invariant: every key has a valid length, no key occurs twice, at most `MAX_KEYS` are held. */
export class Keyring {
  #keys: readonly Uint8Array[] = [];

  /** @throws Error `key size must be 16, 24 or 32 bytes` */
  constructor(keys: readonly Uint8Array[]) {
    for (const key of keys) {
      const problem = this.install(key);
      if (problem !== undefined) throw new Error(problem);
    }
  }

  /** Primary first. */
  get keys(): readonly Uint8Array[] {
    return this.#keys;
  }

  get isEmpty(): boolean {
    return this.#keys.length === 0;
  }

  get primary(): Uint8Array | undefined {
    return this.#keys[0];
  }

  /** Appends a key unless it is already installed. Returns an error message on failure. */
  install(key: Uint8Array): string | undefined {
    if (key.length !== 16 && key.length !== 24 && key.length !== 32) return KEY_ERROR.size;
    if (this.#has(key)) return undefined;
    if (this.#keys.length >= MAX_KEYS) return `keyring holds its limit of ${MAX_KEYS} keys`;
    this.#keys = [...this.#keys, key];
    return undefined;
  }

  /** Makes an installed key the primary. Returns an error message on failure. */
  use(key: Uint8Array): string | undefined {
    if (!this.#has(key)) return KEY_ERROR.unknown;
    this.#keys = [key, ...this.#keys.filter((held) => !isSameKey(held, key))];
    return undefined;
  }

  /** Removing an unknown key succeeds. Returns an error message on failure. */
  remove(key: Uint8Array): string | undefined {
    if (this.primary !== undefined && isSameKey(this.primary, key)) return KEY_ERROR.primary;
    this.#keys = this.#keys.filter((held) => !isSameKey(held, key));
    return undefined;
  }

  #has(key: Uint8Array): boolean {
    return this.#keys.some((held) => isSameKey(held, key));
  }
}

function isSameKey(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}

const MODE = 0o600;
const toBase64 = (key: Uint8Array): string => Buffer.from(key).toString('base64');

/**
 * @returns undefined if the file does not exist
 * @throws Error if the file is not an array of base64 strings
 */
export async function readKeyringFile(path: string): Promise<Uint8Array[] | undefined> {
  let text: string;
  try {
    text = await readFile(path, 'utf8');
  } catch (thrown) {
    if (thrown instanceof Error && 'code' in thrown && thrown.code === 'ENOENT') return undefined;
    throw thrown;
  }
  const keys = parseKeys(text);
  if (keys === undefined)
    throw new Error(
      `keyring file ${path} is not a list of keys. Copy it from another agent, or delete it if \`encrypt\` is set to the current primary key.`,
    );
  return keys;
}

function parseKeys(text: string): Uint8Array[] | undefined {
  try {
    const parsed: unknown = JSON.parse(text);
    if (!Array.isArray(parsed) || !parsed.every((key) => typeof key === 'string')) return undefined;
    return parsed.map((key) => new Uint8Array(Buffer.from(key, 'base64')));
  } catch {
    // The parser's message may quote a key.
    return undefined;
  }
}

/** Writes the keys durably. If it fails, the file has `before`, unless the disk refuses that too. */
export async function replaceKeyringFile(
  path: string,
  keys: readonly Uint8Array[],
  before: readonly Uint8Array[],
): Promise<void> {
  await writeKeyringFile(path, keys, 'indented');
  try {
    await syncDirectory(dirname(path));
  } catch (thrown) {
    await writeKeyringFile(path, before, 'indented');
    throw thrown;
  }
}

/** Writes a temporary file and renames it, so that a crash leaves either the old or the new keys. */
export async function writeKeyringFile(
  path: string,
  keys: readonly Uint8Array[],
  layout: 'compact' | 'indented',
): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  const text = JSON.stringify(keys.map(toBase64), null, layout === 'indented' ? 2 : undefined);
  const temporaryPath = `${path}.new`;
  await writeFile(temporaryPath, text, { mode: MODE, flush: true });
  await rename(temporaryPath, path);
}
