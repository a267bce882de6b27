/** Differences between the systems on which `npm test` runs. */

/** Windows has no `sh`, signals, socket files or file modes, and symbolic links need a privilege. */
export const isPosix: boolean = process.platform !== 'win32';

/** The permission bits that `stat` reports for a writable file that was created with `mode`. */
export const reportedMode = (mode: number): number => (isPosix ? mode : 0o666);

/** Replaces Windows' path separators. */
export const withSlashes = (text: string): string => (isPosix ? text : text.replaceAll('\\', '/'));
