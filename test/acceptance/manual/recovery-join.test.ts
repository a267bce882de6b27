/** Runs the recovery runbook's `join` on a cluster from `init`, whose client agent can resolve no token. */

import { expect, test } from 'vitest';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';
import { Machines } from './machines.ts';

test.runIf(canUseNamespaces())(
  'a client agent joins a successor at a new address, and keeps its floating services',
  async () => {
    using machines = new Machines({ isDedicated: true });
    const run = (commands) => machines.run(`cd /etc/proconsul\n${commands}`);
    const install = (host, folder) =>
      run(`ssh root@${host} mkdir -p /etc/proconsul; scp -r ${folder} root@${host}:/etc/proconsul/
    ssh root@${host} 'ln -s /etc/proconsul/${folder}/agent.json /etc/proconsul.d/ && systemctl start proconsul'`);
    const api = (host, token, path, flags = '') =>
      run(
        `curl -fsS --cacert consul-agent-ca.pem --connect-to localhost::${host}: -H "X-Consul-Token: ${token}" ${flags} https://localhost:8501/v1/${path}`,
      );
    const management = '$(cat management.token)';

    await machines.run('proconsul init -out /etc/proconsul -servers 1 -address 10.0.0.1');
    await install('10.0.0.1', 'server1');
    await install('10.0.0.4', 'client');
    await eventuallyHolds(async () =>
      expect(await api('10.0.0.1', management, 'catalog/nodes')).toContain('host4'),
    );
    const { SecretID } = JSON.parse(
      await api(
        '10.0.0.1',
        management,
        'acl/token',
        `-X PUT -d '{"ServiceIdentities": [{"ServiceName": "web"}]}'`,
      ),
    );
    await api(
      '10.0.0.4',
      SecretID,
      'agent/service/register',
      `-X PUT -H 'X-Proconsul-Floating: 1' -d '{"Name": "web", "Address": "192.0.2.1"}'`,
    );

    await run(
      `ssh root@10.0.0.1 systemctl stop proconsul; sed -i 's/10.0.0.1/10.0.1.1/g' server1/agent.json`,
    );
    await install('10.0.1.1', 'server1');
    await eventuallyHolds(() => api('10.0.1.1', management, 'catalog/nodes'));
    await expect(api('10.0.0.4', management, 'agent/join/10.0.1.1', '-X PUT')).rejects.toThrow('403');

    const [join] = documentedCommands('operate/recovery.md', 'Joining client agents to new addresses');
    const output = await run(join.replace(/^END$/m, () => 'echo $CONSUL_HTTP_TOKEN\nEND'));
    expect(output).toMatch(/Successfully joined.*\n[\da-f-]{36}\n$/);
    await eventuallyHolds(async () => {
      await api('10.0.0.4', management, 'agent/reclaim', '-X PUT');
      expect(await api('10.0.1.1', management, 'catalog/service/web')).toContain('host4');
    });
    await expect(api('10.0.0.4', output.slice(-37, -1), 'agent/self')).rejects.toThrow('403');
  },
);
