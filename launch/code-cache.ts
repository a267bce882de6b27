/**
 * Runs a CommonJS bundle with the bytecode of an earlier run. Node's compile cache is created before a module runs, so
 * it lacks the functions that V8 compiles on their first call.
 */

import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire, getCompileCacheDir } from 'node:module';
import { dirname, join } from 'node:path';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';

/** A cache file starts with a CRC-32 of the source and the bytecode, because V8 verifies neither. */
const CHECKSUM_BYTES = 4;
/** Modules that the agent imports by name but does not need in order to start. */
const DEFERRED = /^(?:re2js.*|@noble\/.*|node:(?:\w+\/promises|stream\/consumers))$/;

/**
 * @param directory holds one file per bundle; undefined disables the cache
 * @returns a function that stores the bytecode compiled so far, or undefined if there is no need to
 */
export function runWithCodeCache(path: string, directory = getCompileCacheDir()): (() => void) | undefined {
  const source = readFileSync(path);
  const checksum = (bytecode: Buffer): number => crc32(bytecode, crc32(source));
  const file = directory && join(directory, `proconsul-${crc32(path).toString(16)}`);
  const cachedData = file ? read(file, checksum) : undefined;
  const script = new Script(`(function(require,__filename,__dirname){${source}\n})`, {
    filename: path,
    cachedData,
  });
  script.runInThisContext()(deferring(createRequire(path)), path, dirname(path));
  if (!file || script.cachedDataRejected === false) return undefined;
  return () => write(file, script.createCachedData(), checksum);
}

/** The bundle reads each named import from its module object at the time of use, so loading can wait until then. */
function deferring(load: NodeJS.Require): (id: string) => unknown {
  return (id) => {
    if (!DEFERRED.test(id)) return load(id);
    let loaded: object | undefined;
    const get = (_: object, name: PropertyKey): unknown => {
      loaded ??= load(id) as object;
      return Reflect.get(loaded, name);
    };
    return new Proxy({}, { get });
  };
}

function read(file: string, checksum: (bytecode: Buffer) => number): Buffer | undefined {
  try {
    const bytes = readFileSync(file);
    const bytecode = bytes.subarray(CHECKSUM_BYTES);
    return bytes.readUInt32BE() === checksum(bytecode) ? bytecode : undefined;
  } catch {
    // The file is missing or truncated.
    return undefined;
  }
}

function write(file: string, bytecode: Buffer, checksum: (bytecode: Buffer) => number): void {
  const bytes = Buffer.concat([Buffer.alloc(CHECKSUM_BYTES), bytecode]);
  bytes.writeUInt32BE(checksum(bytecode));
  const temporary = `${file}.${process.pid}`;
  try {
    try {
      writeFileSync(temporary, bytes, { flag: 'wx', mode: 0o600 });
      renameSync(temporary, file);
    } finally {
      rmSync(temporary, { force: true });
    }
  } catch {
    // With a full or read-only directory, the next start is only slower.
  }
}
