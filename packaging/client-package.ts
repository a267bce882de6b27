/** Packs the built client as `proconsul-client`, a package without dependencies. */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NOTICES_FILE } from '../node/cli/license-notices.ts';
import manifest from '../package.json' with { type: 'json' };
import { normalizeModes } from './file-modes.ts';

const README = `# proconsul-client

Service registration, locks, load balancing, live configuration and a typed HTTP API client for Proconsul and Consul.

\`\`\`ts
import { createClient } from 'proconsul-client';

const client = createClient({ address: 'http://127.0.0.1:8500' });
const response = await client.service('api').fetch('/orders');
\`\`\`

This is \`proconsul/client\` without the server. The manual is \`docs/reference/client.md\` in the Proconsul repository.
`;

/** @param root a built checkout @returns the path of the tarball */
export function packClient(root: string, destination: string): string {
  const { version, license, type } = manifest;
  const entry = manifest.exports['./client'];
  const clientManifest = {
    name: 'proconsul-client',
    version,
    description: 'TypeScript client for Proconsul and Consul.',
    license,
    type,
    sideEffects: false,
    main: entry.require,
    types: entry.types,
    exports: { '.': entry, './package.json': './package.json' },
  };
  const cwd = mkdtempSync(join(tmpdir(), 'proconsul-client-'));
  try {
    for (const path of ['dist/client', `dist/${NOTICES_FILE}`, 'LICENSE'])
      cpSync(join(root, path), join(cwd, path), { recursive: true });
    writeFileSync(join(cwd, 'package.json'), JSON.stringify(clientManifest, undefined, 2));
    writeFileSync(join(cwd, 'README.md'), README);
    normalizeModes(cwd);
    const name = execFileSync('npm', ['pack', '--silent', `--pack-destination=${destination}`], {
      cwd,
      encoding: 'utf8',
    });
    return join(destination, name.trim());
  } finally {
    rmSync(cwd, { recursive: true });
  }
}
