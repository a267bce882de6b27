/**
 * The commands of docs/guides/replacing-nginx.md work in front of both kinds of cluster.
 *
 * @module-tag default-tier
 */

import { execFile, execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { AGENT_PROGRAM, GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { Network } from '../../chaos/network.ts';
import { documentedExamples, patternOf, withoutSpace } from '../../e2e/documented-commands.ts';
import { canUseNamespaces, findConsul, hasTool } from '../../e2e/tools.ts';

const AGENTS = ['10.0.0.1', '10.0.0.4', '10.0.0.5'];
const END = '-- end of example --';
const consul = findConsul();

/** A reader repeats a lookup until the agent has reported the registration to the servers. */
const stepOf = (commands: string) =>
  commands.startsWith('dig')
    ? `for _ in $(seq 240); do found=$(${commands}); [ -z "$found" ] || break; sleep 0.5; done; echo "$found"`
    : commands;

describe.runIf(canUseNamespaces() && ['curl', 'dig', 'jq'].every(hasTool))('a gateway replaces nginx', () => {
  test.for([['Proconsul'], ['Consul']])('in front of %s', async ([kind], { skip }) => {
    if (kind === 'Consul' && consul === undefined) skip();
    using network = Network.create(0);
    const namespace = network.hub;
    await using cluster = new LocalCluster({
      consul: kind === 'Consul' ? consul : undefined,
      network: (i) => ({ address: AGENTS[i], namespace }),
    });
    for (const address of [...AGENTS, '10.0.0.10'])
      execFileSync('ip', ['-n', namespace, 'address', 'replace', `${address}/32`, 'dev', 'lo']);
    const server = { server: true, bootstrap_expect: 1, performance: { raft_multiplier: 1 } };
    for (const i of AGENTS.keys()) (await cluster.agent(`node${i}`, i === 0 ? server : {})).start();
    for (const [name, program] of [
      ['proconsul', AGENT_PROGRAM],
      ['proconsul-gateway', GATEWAY_PROGRAM],
    ])
      writeFileSync(join(cluster.folder, name), `#!/bin/sh\nexec '${process.execPath}' '${program}' "$@"\n`, {
        mode: 0o755,
      });
    const options = {
      cwd: cluster.folder,
      env: { ...process.env, PATH: `${cluster.folder}:${process.env.PATH}` },
    };
    const shell = async (script: string) =>
      (await promisify(execFile)('ip', ['netns', 'exec', namespace, 'bash', '-ec', script], options)).stdout;

    // These are the requests that nginx would spread over the clients.
    const put = (agent: string, path: string) =>
      `curl -fsS -X PUT http://${agent}:8500/v1/agent/service/${path}`;
    for (const [i, agent] of AGENTS.slice(1).entries())
      await eventually(() => shell(`${put(agent, 'register')} -d '{"Name": "old${i}"}'`));
    await eventually(async () =>
      /old0.*old1/s.test(await shell(`curl -fsS http://${AGENTS[0]}:8500/v1/catalog/services`)),
    );

    const [diagnosis, ...examples] = documentedExamples('guides/replacing-nginx.md');
    expect(await shell(diagnosis.commands)).toBe('none\n');
    if (kind === 'Consul') {
      for (const [i, agent] of AGENTS.slice(1).entries())
        await shell(
          `${put(agent, 'register')} -d '{"ID": "my host", "Name": "moved", "Address": "10.0.1.${i}", "Port": 80}'`,
        );
      const removal = /remove 10\.0\.1\.0:80 from node1: (.*)\n.*remove 10\.0\.1\.1:80 from node2/;
      const [, command] = await eventually(
        async () => removal.exec(await shell(diagnosis.commands)) ?? undefined,
      );
      await shell(command);
      await eventually(async () => (await shell(diagnosis.commands)) === 'none\n');
      await shell(put(AGENTS[2], 'deregister/my%20host'));
    }
    const list = `curl -fsS $API/agent/services | jq -c keys`;
    const afterwards = [list, ...['old0', 'old1'].map((id) => put('10.0.0.10', `deregister/${id}`)), list];
    const steps = examples.map(({ commands }) => `${stepOf(commands)}\necho '${END}'`);
    const printed = (await shell([`trap 'kill %1; wait' EXIT`, ...steps, ...afterwards].join('\n'))).split(
      END,
    );
    expect(examples).toHaveLength(4);
    for (const [i, { commands, output }] of examples.entries())
      expect.soft(withoutSpace(printed[i]), commands).toMatch(patternOf(output));
    expect(withoutSpace(printed.at(-1))).toBe('["old0","old1"][]');
  });
});
