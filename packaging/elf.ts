/** Adapts an arm64 executable to kernels with 16 or 64 KiB pages. */

import { readFileSync, writeFileSync } from 'node:fs';

export const LARGE_PAGE_BYTES = 65_536n;
const PT_LOAD = 1;

/** The offsets of the fields in an ELF64 program header. */
export const FIELD = { flags: 4, offset: 8, address: 16, fileSize: 32, memorySize: 40 } as const;

/**
 * `node --build-sea` puts a read-only segment into the last large page of Node's writable data. Linux maps whole pages and
 * the later segment wins, so that one needs the permissions of both.
 * @throws Error if permissions are not the only obstacle
 */
export function allowLargePages(path: string): void {
  const image = readFileSync(path);
  let previous = { end: 0n, shift: 0n, flags: 0, isInFile: true };
  for (const header of loadHeaders(image)) {
    const address = header.readBigUInt64LE(FIELD.address);
    const size = header.readBigUInt64LE(FIELD.memorySize);
    const shift = address - header.readBigUInt64LE(FIELD.offset);
    const sharesPage = address - (address % LARGE_PAGE_BYTES) < previous.end;
    const replacesData = sharesPage && (shift !== previous.shift || !previous.isInFile);
    if (shift % LARGE_PAGE_BYTES !== 0n || replacesData)
      throw new Error(`${path}: the segment at 0x${address.toString(16)} cannot be mapped with 64 KiB pages`);
    const flags = header.readUInt32LE(FIELD.flags) | (sharesPage ? previous.flags : 0);
    header.writeUInt32LE(flags, FIELD.flags);
    previous = {
      end: address + size,
      shift,
      flags,
      isInFile: header.readBigUInt64LE(FIELD.fileSize) === size,
    };
  }
  writeFileSync(path, image);
}

/** @param image a little-endian ELF64 file @returns views of its loadable segments' headers, in address order */
export function loadHeaders(image: Buffer): Buffer[] {
  const table = image.subarray(Number(image.readBigUInt64LE(32)));
  const [size, length] = [image.readUInt16LE(54), image.readUInt16LE(56)];
  const headers = Array.from({ length }, (_, i) => table.subarray(i * size, (i + 1) * size));
  return headers.filter((header) => header.readUInt32LE(0) === PT_LOAD);
}
