/** Commands read files the same way, however they were saved. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { SAVED_FORMS } from '../../shared/testing/saved-forms.ts';
import { startFakeAgent } from './testing/fake-agent.ts';
import { runCli } from './testing/run-cli.ts';

const folder = mkdtempSync(join(tmpdir(), 'saved-files-'));
const agent = await startFakeAgent({
  'PUT /v1/acl/*': { body: {} },
  'PUT /v1/*': { body: true },
  'POST /v1/acl/login': { body: { SecretID: 's' } },
});
afterAll(async () => {
  await agent.close();
  rmSync(folder, { recursive: true });
});

async function run(command: string, extension: string, content: Buffer | string) {
  const path = join(folder, `input.${extension}`);
  writeFileSync(path, content);
  agent.requests.length = 0;
  const result = await runCli(
    command.split(' ').map((word) => word.replace('FILE', path)),
    agent,
  );
  const sent = agent.requests.map(
    ({ path, headers, body }) => `${path} <${headers['x-consul-token']}> ${body}`,
  );
  return { ...result, sent: sent.join('\n') };
}

describe.each([
  ['services register FILE', 'HCL', 'service {\nname = "a"\nmeta { x = <<E\ncafé\nE\n}\n}\n', '"café\\n"'],
  [
    'services register FILE',
    'json',
    '# "a\n{"service": { // b\n"name": "a", "tags": ["é\\"#//"]}}',
    'é\\"#//',
  ],
  ['kv import @FILE', 'json', '[ // a\n{"key": "café", "value": "YQ=="}]\n', '/v1/kv/café'],
  ['kv put -base64 k @FILE', 'txt', 'YWJj\n', '> abc'],
  ['kv put -token-file FILE k v', 'txt', 'secret\n', '<secret>'],
  [
    'login -method m -token-sink-file FILE.out -bearer-token-file FILE',
    'txt',
    'jwt\n',
    '"BearerToken":"jwt"',
  ],
  ['config write FILE', 'json', '// a\n{"Kind": "service-defaults", "Name": "café"}\n', '"café"'],
  ['acl policy create -format json -name p -rules @FILE', 'hcl', '# é\nacl = "read"\n', '"# é\\nacl'],
  ['acl policy create -format json -name p -rules @FILE', 'json', '# a\n{"acl": "read"}', '"   \\n{'],
])('%s (%s)', (command, extension, text, expected) => {
  test.each(SAVED_FORMS)('reads %s', async (_, save) => {
    expect(await run(command, extension, save(text))).toMatchObject({
      err: '',
      sent: expect.stringContaining(expected),
    });
  });

  test('refuses Windows-1252 by file and line', async () => {
    const { code, err, sent } = await run(command, extension, Buffer.from(`\n# é\n${text}`, 'latin1'));
    expect(err).toContain(`input.${extension}:2: invalid UTF-8`);
    expect([code, sent]).toEqual([1, '']);
  });
});

test.each([
  'validate FILE',
  'services register FILE',
  'kv import @FILE',
  'config write FILE',
  'acl policy create -name p -rules @FILE',
  'intention create -file FILE',
])('%s gives the position of a JSON syntax error', async (command) => {
  expect((await run(command, 'json', '{ # a\n  "b" 1}')).err).toContain('input.json:2:7');
});

test('an unescaped Windows path in HCL is a syntax error with a position', async () => {
  expect((await run('validate FILE', 'hcl', 'data_dir = "C:\\Users"')).err).toContain(
    'At 1:15: illegal char escape',
  );
});

test('KV values stay raw bytes', async () => {
  const value = Buffer.from('fffe0d0ae9', 'hex');
  await run('kv put k @FILE', 'bin', value);
  expect(agent.requests[0]?.body).toEqual(value);
});
