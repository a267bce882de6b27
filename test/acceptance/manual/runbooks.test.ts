/** Runs the commands of docs/operate/datacenters.md and docs/operate/rotation.md on one installation, the rotations under load. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';
import { Machines } from './machines.ts';

const CLIENT = '10.0.0.4';
const GATEWAYS = { dc1: '10.0.0.5', dc2: '10.0.1.5' };
const DC2_INVENTORY = `10.0.1.1 dc2 server /etc/proconsul/dc2/server1
10.0.1.2 dc2 server /etc/proconsul/dc2/server2
10.0.1.3 dc2 server /etc/proconsul/dc2/server3
10.0.1.4 dc2 client /etc/proconsul/dc2/client
10.0.1.5 dc2 gateway /etc/proconsul/dc2/gateway`;

describe.runIf(canUseNamespaces())('the runbooks', () => {
  let machines: Machines;
  const run = (commands) => machines.run(commands);
  /** Restores the state that earlier steps leave in the operator's shell. */
  const operate = (commands) => run(`cd /etc/proconsul; . ./env\n${commands}`);
  const install = (host, folder) => {
    const [file, unit] = folder.endsWith('gateway')
      ? ['gateway.env', 'proconsul-gateway']
      : ['agent.json', 'proconsul'];
    return run(`ssh root@${host} mkdir -p ${folder}; scp ${folder}/* root@${host}:${folder}/
      ssh root@${host} 'ln -s ${folder}/${file} /etc/proconsul.d/ && systemctl enable --now ${unit}'`);
  };
  /** A command for a gateway's host that writes a key in the local datacenter and reads one from `other`. */
  const requests = (other) => {
    const curl =
      'curl -s -o /dev/null -w "%{http_code}\\n" -H "X-Consul-Token: $token" http://127.0.0.1:8500/v1/kv/load';
    return `${curl} -X PUT -d x; ${curl}?dc=${other}`;
  };
  const onGateways = (commands) =>
    Promise.all(
      Object.entries(GATEWAYS).map(([dc, host]) =>
        operate(
          `export token=$(cat management.token); ssh root@${host} '${commands(dc === 'dc1' ? 'dc2' : 'dc1')}'`,
        ),
      ),
    );
  const untilServing = () =>
    eventuallyHolds(() =>
      machines.asClient(
        'requests through the gateways',
        onGateways(requests).then((statuses) => expect(statuses).toEqual(['200\n200\n', '200\n200\n'])),
      ),
    );
  /** Waits until the agent itself, which may just have started, sees all four agents of its datacenter. */
  const untilJoined = (host) =>
    eventuallyHolds(async () => {
      const cli = `-http-addr https://${host}:8501 -tls-server-name localhost`;
      expect((await operate(`proconsul members ${cli}`)).match(/ alive /g)).toHaveLength(4);
      await operate(`proconsul kv put ${cli} joined yes`);
    });

  async function underLoad(steps) {
    const stop = '/etc/proconsul.d/stop';
    await onGateways(() => `rm -f ${stop}`);
    const load = onGateways(
      (other) => `until [ -e ${stop} ]; do ${requests(other)}; sleep 0.2; done; ${requests(other)}`,
    );
    try {
      await steps();
    } finally {
      await onGateways(() => `touch ${stop}`);
    }
    for (const output of await load) {
      const statuses = output.trim().split('\n');
      expect(statuses.length).toBeGreaterThan(2);
      expect(statuses.filter((status) => status !== '200')).toEqual([]);
    }
  }

  beforeAll(async () => {
    machines = new Machines();
    const [, start, verify] = documentedCommands('operate/operations.md', 'Day one');
    const [init, nodeToken] = documentedCommands('operate/security.md', 'Application hosts');
    await run(init + start);
    await eventually(() => run(`${verify.replace('proconsul doctor', '')}proconsul acl token list`));
    await run(nodeToken);
    await install(CLIENT, '/etc/proconsul/client');
    await install(GATEWAYS.dc1, '/etc/proconsul/gateway');
    // `doctor` may report the test host's disk.
    await eventually(
      async () => (await run(verify.replace('proconsul doctor', ''))).match(/ true /g)?.length === 3,
    );
    await untilJoined(CLIENT);
  });
  afterAll(() => machines?.[Symbol.dispose]());

  test('an application host syncs with its own token, and gets nothing from the gateway', async () => {
    const viaGateway = (args) =>
      operate(
        `ssh root@${GATEWAYS.dc1} "curl -sS -H 'X-Consul-Token: $(cat management.token)' http://127.0.0.1:8500/v1/${args}"`,
      );
    await eventuallyHolds(async () => {
      expect(await viaGateway("agent/self -H 'X-Proconsul-Node: app1'")).toContain('is outside');
      expect(JSON.parse(await viaGateway('catalog/node/app1')).Node.TaggedAddresses).toHaveProperty('lan');
    });
    expect(await run(`ssh root@${CLIENT} jq -c .acl.tokens /etc/proconsul/client/agent.json`)).toBe('{}\n');
    await viaGateway(`agent/service/register -X PUT -d '{\\"Name\\": \\"web\\"}'`);
    expect(JSON.parse(await viaGateway('catalog/service/web'))[0].Node).toMatch(/^server/);
  });

  test('agents serve renewed certificates', async () => {
    await run(documentedCommands('operate/rotation.md', 'Preparation').join(''));
    const served = () =>
      operate(
        `curl -sS --cacert $CONSUL_CACERT -o /dev/null -w '%{certs}' https://10.0.0.2:8501/v1/status/leader`,
      );
    const before = await served();
    await run(documentedCommands('operate/rotation.md', 'Renewing certificates').join(''));
    await eventually(async () => (await served()) !== before);
  });

  test('a second datacenter joins, replicates ACLs and denies anonymous requests', async () => {
    const [token, init, start, verify] = documentedCommands('operate/datacenters.md', 'Adding a datacenter');
    await run(token + init + start);
    await install('10.0.1.4', '/etc/proconsul/dc2/client');
    await install(GATEWAYS.dc2, '/etc/proconsul/dc2/gateway');
    await run(`echo '${DC2_INVENTORY}' >>/etc/proconsul/machines`);
    await eventuallyHolds(async () => {
      const output = await run(verify);
      expect(output.match(/ alive /g)).toHaveLength(6);
      expect(output.match(/ (?:leader|follower) +true /g)).toHaveLength(3);
      expect(output).toMatch(/"ReplicatedTokenIndex": ?[1-9]/);
    });
    await untilJoined('10.0.1.4');
    await untilServing();
    // The agents register with the primary's agent token.
    await eventuallyHolds(async () =>
      expect((await operate('proconsul catalog nodes -datacenter dc2')).match(/ dc2/g)).toHaveLength(4),
    );
    expect(await operate('curl -sS --cacert $CONSUL_CACERT https://10.0.1.1:8501/v1/kv/hello')).toContain(
      'Permission denied',
    );
    await expect(operate('proconsul kv get hello')).rejects.toThrow('No key exists');
  });

  test('each token is replaced, and the old one stays deleted under the next leader', async () => {
    const [create, replace, remove] = documentedCommands('operate/rotation.md', 'Rotating a token');
    const retired = [];
    for (const kind of ['management', 'agent', 'gateway', 'discovery']) {
      await run(create.replace('kind=management', `kind=${kind}`));
      retired.push((await operate('cat token.old')).trim());
      await operate(replace);
      if (kind === 'gateway')
        await onGateways(() => 'systemctl stop proconsul-gateway && systemctl start proconsul-gateway');
      await operate(remove);
    }
    await eventually(() => operate('proconsul operator raft transfer-leader'));
    await untilServing();
    const tokens = await operate('proconsul acl token list -format=json');
    const files = await operate(
      'while read -r host dc role dir; do ssh root@$host "cat $dir/*"; done <machines',
    );
    for (const secret of retired) expect(tokens + files).not.toContain(secret);
    expect(tokens).toContain((await operate('cat discovery.token')).trim());
    // Only a valid agent token updates the node.
    await run(
      `echo '{"node_meta": {"rotated": "yes"}}' | ssh root@10.0.1.4 'cat >/etc/proconsul.d/meta.json && systemctl reload proconsul'`,
    );
    await eventuallyHolds(async () =>
      expect(
        await operate('proconsul catalog nodes -datacenter dc2 -detailed -token-file discovery.token'),
      ).toContain('rotated=yes'),
    );
  });

  test('the CA is replaced without a failed request', async () => {
    await operate('cp consul-agent-ca.pem ../retired.pem');
    await underLoad(async () => {
      for (const step of documentedCommands('operate/rotation.md', 'Rotating the CA')) await operate(step);
    });
    await expect(operate('proconsul members -ca-file ../retired.pem')).rejects.toThrow(/certificate/);
    const current = await operate('cat consul-agent-ca.pem');
    expect(current.match(/BEGIN/g)).toHaveLength(1);
    const trusted = await operate(
      'while read -r host dc role dir; do ssh root@$host cat $dir/ca.pem; done <machines',
    );
    expect(trusted).toBe(current.repeat(10));
  });

  test('the gossip key is replaced without a failed request, and an agent that missed it is repaired', async () => {
    const [generate, ...steps] = documentedCommands('operate/rotation.md', 'Rotating the gossip key');
    const repair = steps.pop();
    await operate(`ssh root@${CLIENT} systemctl stop proconsul; sed -i '/^${CLIENT} /d' machines`);
    await untilServing();
    await run(generate);
    const key = (await operate('cat gossip.new')).trim();
    let output = '';
    await underLoad(async () => {
      // As the page says, a step is repeated if an agent does not respond in time.
      for (const step of steps) output = await eventually(() => operate(step), step);
    });
    expect(output.match(/\S+(?= \[\d)/g)).toEqual([key, key, key]);

    await run(`ssh root@${CLIENT} systemctl start proconsul`);
    await eventually(() =>
      run(`ssh root@${CLIENT} grep -i '"no installed keys could decrypt"' /var/log/proconsul`),
    );
    await run(repair);
    await untilJoined(CLIENT);
  });

  // Open connections and saved keyrings hide a forgotten file or reload.
  test('new connections and agents without a keyring work after the rotations', async () => {
    const agents = ['10.0.1.1', '10.0.1.2', '10.0.1.3', '10.0.1.4'];
    const rebuild = 'systemctl stop proconsul && rm -r /var/lib/proconsul/serf && systemctl start proconsul';
    await Promise.all([
      ...agents.map((host) => run(`ssh root@${host} '${rebuild}'`)),
      run(`ssh root@${GATEWAYS.dc1} 'systemctl stop proconsul-gateway && systemctl start proconsul-gateway'`),
    ]);
    await untilServing();
    await untilJoined('10.0.1.4');
  });
});
