/** The encodings and line endings in which editors and shells save the same text. */

const crlf = (text: string) => text.replaceAll('\n', '\r\n');

export const SAVED_FORMS: readonly (readonly [name: string, save: (text: string) => Buffer])[] = [
  ['UTF-8', (text) => Buffer.from(text)],
  ['UTF-8 with a BOM and CRLF', (text) => Buffer.from(`\uFEFF${crlf(text)}`)],
  ['UTF-16LE with CRLF', (text) => Buffer.from(`\uFEFF${crlf(text)}`, 'utf16le')],
  ['UTF-16BE', (text) => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16()],
];
