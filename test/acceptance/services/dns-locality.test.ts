/** Zone-aware DNS on a secured cluster: at a server and at a gateway. */

import { afterAll, expect, test } from 'vitest';
import type { LocalProcess } from '../../../launch/process.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startAgent, temporaryFolder, waitForLeader } from '../../e2e/agent-process.ts';
import { startTestGateway } from '../../e2e/gateway-process.ts';
import { putJson, useSecuredCluster } from '../../e2e/security.ts';
import { dig, hasTool } from '../../e2e/tools.ts';
import { TOKENS } from '../../secured-config.ts';

useSecuredCluster();

const folder = temporaryFolder();
const processes: LocalProcess[] = [];

afterAll(async () => {
  await Promise.all(processes.map((each) => each.stop('SIGKILL')));
  folder.remove();
});

test.runIf(hasTool('dig'))('answers follow the health and locality of instances', async () => {
  const hcl = 'locality { region = "eu" zone = "a" } dns_config { locality_aware_lookup = "always" }';
  const agent = await startAgent(folder.path, 'server', ['-server', '-bootstrap', `-hcl=${hcl}`]);
  processes.push(agent.process);
  await waitForLeader(agent);
  const [port = 0] = await freePorts(1);
  const gateway = await startTestGateway(agent.url, {
    GATEWAY_DNS_LISTEN: `127.0.0.1:${port}`,
    GATEWAY_DNS_TOKEN: TOKENS.discovery,
    GATEWAY_LOCALITY_REGION: 'eu',
    GATEWAY_LOCALITY_ZONE: 'b',
  });
  processes.push(gateway.process);
  const register = (i: number, Region: string, Zone: string, Status = 'passing') =>
    putJson(`${agent.url}/v1/catalog/register`, {
      Node: `n${i}`,
      Address: `10.0.0.${i}`,
      Locality: { Region, Zone },
      Service: { Service: 'web' },
      Check: { Name: 'web', ServiceID: 'web', Status },
    });
  const hostsIn = (text: string) =>
    Array.from(text.matchAll(/10\.0\.0\.(\d)/g), ([, i]) => i)
      .sort()
      .join('');
  const lookUp = (at: number, transport: string) =>
    hostsIn(dig('+short', '+time=60', transport, '@127.0.0.1', '-p', `${at}`, 'web.service.consul'));
  const expectHosts = (atAgent: string, atGateway: string) =>
    expect
      .poll(async () => [
        ...[agent.ports.dns, port].flatMap((at) => [lookUp(at, '+notcp'), lookUp(at, '+tcp')]),
        hostsIn(await (await fetch(`${gateway.url}/resolve?name=web.service.consul`)).text()),
      ])
      .toEqual([atAgent, atAgent, atGateway, atGateway, atGateway]);

  await Promise.all([
    register(1, 'eu', 'a'),
    register(2, 'eu', 'b'),
    register(3, 'eu', 'c'),
    register(4, 'us', 'a'),
  ]);
  await expectHosts('1', '2');
  await register(1, 'eu', 'a', 'critical');
  await expectHosts('23', '2');
  await register(2, 'us', 'b');
  await expectHosts('3', '3');
  await register(3, 'eu', 'c', 'critical');
  await expectHosts('24', '24');
  const floating = { Name: 'web', Address: '10.0.0.5', Locality: { Region: 'eu', Zone: 'b' } };
  await putJson(`${gateway.url}/v1/agent/service/register`, floating);
  await register(3, 'eu', 'c');
  await expectHosts('35', '5');
});
