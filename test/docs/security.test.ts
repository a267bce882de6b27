import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

test('certificates added to an init cluster are valid for the documented five years', () => {
  const page = readFileSync(new URL('../../docs/operate/security.md', import.meta.url), 'utf8');
  const section = page.split('\n## ').find((text) => text.startsWith('Creating a secured cluster'));
  const commands = section?.match(/tls cert create [^`\n]*/g);
  expect(commands?.filter((command) => !command.includes('-days 1825'))).toEqual([]);
});
