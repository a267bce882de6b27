/** HAProxy and nginx with 50 instances from a gateway's DNS and from an agent's, and HAProxy behind dnsmasq. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { isDeepStrictEqual, parseEnv } from 'node:util';
import { CURRENT } from '../../../launch/member.ts';
import { pace } from '../../timing.ts';
import { runScenario, UNPRIVILEGED } from './scenario.ts';
import { addresses, register, startInstances } from './web-instances.ts';

const GATEWAY_DNS = '10.0.0.10:8600';
const AGENT_DNS = '127.0.0.1:8600';
const DNSMASQ = '127.0.0.1:53';
const PORTS = [8080, 8081, 8082, 8083, 8084];

/** The instances behind a balancer. nginx restarts its rotation when it resolves, so one round may not reach all. */
async function reached(port: number): Promise<string[]> {
  const found = new Set<string>();
  for (let i = 0; i < 500 && (i < 50 || found.size < 50); i++) {
    const response = await fetch(`http://127.0.0.1:${port}/`);
    const text = await response.text();
    assert.equal(response.status, 200, `port ${port}: ${text}`);
    found.add(text);
  }
  return [...found].sort();
}

await runScenario(['DNS for load balancers', 'HAProxy', 'nginx', 'dnsmasq'], 3, async (scenario) => {
  const { api, cluster, commands, killLeader, sh, start, until } = scenario;
  const [token, forGateway, forAgent, haproxy, nginx, dnsmasq] = commands;
  await sh(`ip address add 10.0.0.10 dev lo\n${token}${forGateway}${forAgent}`);
  const agent = await cluster.agent('dns-client', {}, 'client', ['-config-file=dns.json', '-dns-port=8600']);
  await agent.run(CURRENT);
  const settings = parseEnv(readFileSync('gateway.env', 'utf8')) as Record<string, string>;
  await (await cluster.gateway('dns-gateway', { ...settings, GATEWAY_STATE_DIR: 'dns-state' })).run(CURRENT);
  await startInstances(scenario, 50);

  /** Starts a copy of a recipe that listens on another port and asks another DNS server. */
  const startCopy = (command: string | undefined, file: string, port: number, dns: string) => {
    const text = readFileSync(file, 'utf8').replace(GATEWAY_DNS, dns);
    writeFileSync(`${port}-${file}`, text.replace(/:808\d/, `:${port}`));
    return start(command?.replace(file, `${port}-${file}`).replace('nginx.pid', `${port}.pid`));
  };
  start(dnsmasq);
  // As root, nginx would switch to a group that Debian lacks.
  start(`${UNPRIVILEGED} ${nginx}`);
  startCopy(`${UNPRIVILEGED} ${nginx}`, 'nginx.conf', 8082, AGENT_DNS);
  const haproxies = [
    start(haproxy),
    startCopy(haproxy, 'haproxy.cfg', 8083, AGENT_DNS),
    startCopy(haproxy, 'haproxy.cfg', 8084, DNSMASQ),
  ];
  const untilAllReach = async (expected: readonly string[]) => {
    for (const port of PORTS) await until(async () => isDeepStrictEqual(await reached(port), expected));
  };
  await untilAllReach(addresses(1, 50));

  const logs = () => haproxies.map((each) => each.output().match(/^.* DOWN.*$/gm));
  const logsBefore = logs();
  let isOver = false;
  const failover = killLeader().finally(() => {
    isOver = true;
  });
  for (let isLastRound = false; !isLastRound;) {
    isLastRound = isOver;
    for (const port of PORTS) assert.deepEqual(await reached(port), addresses(1, 50), `port ${port}`);
    await pace(250);
  }
  await failover;
  assert.deepEqual(logs(), logsBefore);

  await api('agent/service/deregister/web1', {});
  await register(scenario, 51);
  await untilAllReach(addresses(2, 51));
});
