/** The Consul cluster that docs/gateway/consul.md assumes, and that page's commands as one script. */

import { execFile, execFileSync } from 'node:child_process';
import { chmodSync, copyFileSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { LocalCluster } from '../../../../launch/local-cluster.ts';
import { GATEWAY_PROGRAM } from '../../../../launch/programs.ts';
import { eventually } from '../../../../shared/testing/eventually.ts';
import { documentedExamples, documentedPage } from '../../../e2e/documented-commands.ts';

const PAGE = 'gateway/consul.md';
const END_OF_EXAMPLE = '-- end of example --';
const ADDRESSES = ['10.0.0.1', '10.0.0.2', '10.0.0.3'];

export interface Reader extends AsyncDisposable {
  /** Runs a script in the reader's directory and network. @returns its output */
  shell(script: string): Promise<string>;
  /**
   * Runs the page's examples, with one of its two ways to start the gateway.
   *
   * @param whileRunning commands to insert before the gateway is removed
   */
  follow(
    way: 'command' | 'compose',
    whileRunning?: string,
  ): Promise<{ examples: Example[]; inserted: string }>;
}

interface Example {
  readonly commands: string;
  readonly output: string;
  readonly printed: string;
}

/** Starts a server and two clients, with certificates from Consul's own CLI, in a network namespace. */
export async function startReader(consul: string, namespace: string, baseEnv = process.env): Promise<Reader> {
  const token = crypto.randomUUID();
  const cluster = new LocalCluster({
    consul,
    token,
    network: (i) => ({ address: ADDRESSES[i] ?? '', namespace }),
  });
  const home = join(cluster.folder, 'reader');
  const pem = (name: string) => join(cluster.folder, `${name}.pem`);
  for (const args of ['ca create', 'cert create -server', 'cert create -client'])
    execFileSync(consul, ['tls', ...args.split(' ')], { cwd: cluster.folder });
  for (const [i, address] of ADDRESSES.entries()) {
    execFileSync('ip', ['-n', namespace, 'address', 'replace', `${address}/32`, 'dev', 'lo']);
    const role = i === 0 ? 'server' : 'client';
    const agent = await cluster.agent(`${role}${i}`, {
      ...(role === 'server' && { server: true, bootstrap_expect: 1, performance: { raft_multiplier: 1 } }),
      acl: { enabled: true, default_policy: 'deny', tokens: { master: token, agent: token } },
      ca_file: pem('consul-agent-ca'),
      cert_file: pem(`dc1-${role}-consul-0`),
      key_file: pem(`dc1-${role}-consul-0-key`),
      verify_incoming: true,
      verify_outgoing: true,
      verify_server_hostname: true,
    });
    agent.start(['-hcl=ports { https = 8501 }']);
  }

  for (const folder of ['bin', 'tls']) mkdirSync(join(home, folder), { recursive: true });
  const files = {
    ca: 'consul-agent-ca',
    client: 'dc1-client-consul-0',
    'client-key': 'dc1-client-consul-0-key',
  };
  for (const [name, source] of Object.entries(files)) {
    copyFileSync(pem(source), join(home, `tls/${name}.pem`));
    chmodSync(join(home, `tls/${name}.pem`), 0o644);
  }
  symlinkSync(execFileSync('which', [consul], { encoding: 'utf8' }).trim(), join(home, 'bin/consul'));
  const launcher = `#!/bin/sh\nexec '${process.execPath}' '${GATEWAY_PROGRAM}' "$@"\n`;
  writeFileSync(join(home, 'bin/proconsul-gateway'), launcher, { mode: 0o755 });
  writeFileSync(join(home, 'compose.yml'), /^```yaml\n(.*?)^```/ms.exec(documentedPage(PAGE))?.[1] ?? '');

  const env = {
    ...baseEnv,
    PATH: `${home}/bin:${baseEnv.PATH}`,
    COMPOSE_FILE: undefined,
    CONSUL_HTTP_ADDR: `${ADDRESSES[0]}:8500`,
    CONSUL_HTTP_TOKEN: token,
  };
  const shell = async (script: string) =>
    (await promisify(execFile)('ip', ['netns', 'exec', namespace, 'bash', '-ec', script], { cwd: home, env }))
      .stdout;
  await eventually(async () => (await shell('consul catalog nodes')).match(/10\.0\.0\./g)?.length === 3);
  // Consul 1.8's agents accept new tokens only after leaving legacy ACL mode.
  for (const address of ADDRESSES)
    await eventually(() => shell(`consul acl token read -self -http-addr=${address}:8500`));

  return {
    shell,
    async follow(way, whileRunning = '') {
      const other = way === 'command' ? 'docker compose' : 'proconsul-gateway';
      const stop = way === 'command' ? 'kill %1' : 'docker compose down --volumes';
      if (!documentedPage(PAGE).includes(`\`${stop}\``)) throw new Error(`${PAGE} lacks ${stop}`);
      const examples = documentedExamples(PAGE).filter(({ commands }) => !commands.startsWith(other));
      const steps = examples.map(({ commands }) => `${stepOf(commands)}\necho '${END_OF_EXAMPLE}'`);
      steps.splice(-1, 0, `${stop} >&2; wait`);
      const script = `${steps.slice(0, -3).join('\n')}\n{ :\n${whileRunning}\n} >inserted\n${steps.slice(-3).join('\n')}`;
      const printed = (await shell(script)).split(END_OF_EXAMPLE);
      return {
        examples: examples.map((example, i) => ({ ...example, printed: printed[i] ?? '' })),
        inserted: await shell('cat inserted'),
      };
    },
    [Symbol.asyncDispose]: () => cluster.stop(),
  };
}

/** A reader repeats a lookup until the agent has reported the registration to the servers. */
function stepOf(commands: string): string {
  if (!commands.startsWith('dig')) return commands;
  return `for _ in $(seq 240); do found=$(${commands}); [ -z "$found" ] || break; sleep 0.5; done; echo "$found"`;
}
