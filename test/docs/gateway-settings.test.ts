/** Generates docs/reference/gateway-settings.md. Update it with `npx vitest run test/docs/gateway-settings -u`. */

import { expect, test } from 'vitest';
import { ALL_SETTINGS, type Scope, type Setting } from '../../gateway/settings.ts';

test('docs/reference/gateway-settings.md lists every setting', async () => {
  await expect(`# Gateway settings

Flags take precedence over environment variables. If a setting is invalid or a required one is missing, the gateway prints an
explanation and exits with status 2. It logs a warning for a setting that cannot take effect, such as \`-dns-token\` without
\`-dns-listen\`, and for an unknown \`GATEWAY_*\` variable, unless Kubernetes or a Docker link has set it.
\`proconsul-gateway -help\` prints the same descriptions.

## All runtimes

[Cloudflare Workers](../gateway/workers.md#worker-variables) lists the exceptions on that platform.

${table('all')}
## Node.js

For the standalone gateway and the [library](../gateway/library.md) on Node.js. Only the standalone gateway handles signals.

${table('node')}
## Standalone gateway

${table('server')}
## Packaged Worker

For [\`proconsul/worker\`](../gateway/workers.md). The library takes a [\`fetch\`](../gateway/library.md#options) instead.

${table('worker')}`).toMatchFileSnapshot('../../docs/reference/gateway-settings.md');
});

function table(scope: Scope): string {
  const rows = ALL_SETTINGS.filter((setting) => (setting.scope ?? 'all') === scope).map(settingRow);
  return `| Flag | Variable | Default | Description |\n| --- | --- | --- | --- |\n${rows.join('')}`;
}

function settingRow({ flag, variable, required, default: fallback, help }: Setting): string {
  const description = help.replace(/(?<= )(?:-[a-z-]+|\/[a-z][\w/]*|\*|\w+_\w+)/g, '`$&`');
  return row(code(flag), code(variable), required ? 'required' : code(fallback), description);
}

const code = (text: string | undefined) => (text === undefined ? '' : `\`${text}\``);
const row = (...cells: readonly string[]) => `| ${cells.join(' | ')} |\n`;
