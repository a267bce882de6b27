/** `npm start`: runs one server agent behind a gateway with default settings until Ctrl-C. */

import { resolve } from 'node:path';
import { type LocalProcess, startProcess, whenInterrupted } from './process.ts';
import { AGENT_PROGRAM, fetchJson, GATEWAY_PROGRAM, requirePorts } from './programs.ts';
import { recommendedServerFlags, recommendedVariables } from './recommended.ts';

const AGENT_HTTP_PORT = 8501;
const GATEWAY_PORT = 8500;
const DNS_PORT = 8600;
const START_TIMEOUT_MS = 30_000;

const agentUrl = `http://127.0.0.1:${AGENT_HTTP_PORT}`;
const gatewayUrl = `http://127.0.0.1:${GATEWAY_PORT}`;
const extra = process.argv.slice(2);
const isDev = extra.some((arg) => /^--?dev(?:=true)?$/.test(arg));
const [, givenDir] = /^--?data-dir[=\n](.+)/m.exec(extra.join('\n')) ?? [];
// npm runs scripts in the checkout.
const dataDir = isDev ? undefined : resolve(givenDir ?? 'local-data');
const installation = { servers: 1, dataDir, isLocal: true };

await requirePorts([GATEWAY_PORT, AGENT_HTTP_PORT, DNS_PORT]);
let isStopping = false;
whenInterrupted(() => void stop(0));
const agent = startProcess({ name: 'agent', args: [AGENT_PROGRAM, 'agent', ...agentArgs()] });
const gateway = startProcess({
  name: 'gateway',
  args: [GATEWAY_PROGRAM],
  env: {
    ...recommendedVariables(installation),
    GATEWAY_LISTEN: `127.0.0.1:${GATEWAY_PORT}`,
    GATEWAY_NODES: agentUrl,
  },
});
for (const child of [agent, gateway]) void child.exited.then(() => onExit(child));
await waitUntilServing();
if (!isStopping) print(banner());

function agentArgs(): string[] {
  const common = [
    '-bind=127.0.0.1',
    `-http-port=${AGENT_HTTP_PORT}`,
    `-dns-port=${DNS_PORT}`,
    '-log-level=INFO',
    '-ui',
    ...recommendedServerFlags(installation),
  ];
  if (isDev) return [...common, ...extra];
  // The default name is the host's, which a laptop changes with its network.
  const own = givenDir === undefined ? ['-node=local', `-data-dir=${dataDir}`] : [];
  return ['-server', '-bootstrap', ...own, ...common, ...extra];
}

async function waitUntilServing(): Promise<void> {
  const until = performance.now() + START_TIMEOUT_MS;
  while (!isStopping) {
    const nodes = await fetchJson<unknown[]>(`${gatewayUrl}/v1/catalog/nodes`);
    if (nodes !== undefined && nodes.length > 0) return;
    if (performance.now() > until) {
      print(`Not ready after ${START_TIMEOUT_MS / 1000} s.\n${agent.output()}\n${gateway.output()}\n`);
      await stop(1);
    }
    await new Promise((waited) => setTimeout(waited, 100));
  }
}

async function onExit(child: LocalProcess): Promise<void> {
  if (isStopping) return;
  print(`${child.name} exited unexpectedly:\n${child.output()}\n`);
  await stop(1);
}

async function stop(code: number): Promise<void> {
  if (isStopping) return;
  isStopping = true;
  await gateway.stop('SIGTERM', 5000);
  await agent.stop('SIGTERM', 10_000);
  process.exit(code);
}

function banner(): string {
  return `
Proconsul is running.

  Gateway   ${gatewayUrl}          HTTP API, DNS over HTTPS at /dns-query
  Web UI    ${gatewayUrl}/ui/
  Agent     ${agentUrl}          one server
  DNS       127.0.0.1:${DNS_PORT}                UDP and TCP
  Data      ${dataDir ?? 'in memory, and lost on exit'}

Try in another terminal:
  curl -sS -X PUT ${gatewayUrl}/v1/agent/service/register \\
    -d '{"ID": "web-1", "Name": "web", "Address": "10.0.0.5", "Port": 8080, "Tags": ["metrics"]}'
  curl -sS '${gatewayUrl}/v1/health/service/web?passing' | jq -c '.[].Service | {ID, Address, Port}'
  dig +short @127.0.0.1 -p ${DNS_PORT} web.service.consul
${isDev ? '' : '\nFor a clean slate in memory: npm start -- -dev\n'}
Ctrl-C stops both.
`;
}

function print(text: string): void {
  process.stdout.write(text);
}
