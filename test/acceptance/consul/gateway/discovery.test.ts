/**
 * DNS and Prometheus find through the gateway what they find at Consul itself, also while an agent is unlisted, frozen
 * or down.
 *
 * @module-tag default-tier
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { LocalCluster } from '../../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../../launch/member.ts';
import { eventuallyHolds } from '../../../../shared/testing/eventually.ts';
import { freePorts } from '../../../../shared/testing/ports.ts';
import { type Prometheus, startPrometheusWith } from '../../../e2e/prometheus.ts';
import { dig, findPrometheus, hasTool } from '../../../e2e/tools.ts';
import { addDnsGateway, consul, startConsulCluster } from './installation.ts';

const program = findPrometheus();
const QUESTIONS = [
  ['web.service.consul', 'A'],
  ['web.service.consul', 'SRV'],
  ['blue.web.service.dc1.consul', 'A'],
  ['_web._tcp.service.consul', 'SRV'],
  ['client2.node.consul', 'A'],
  ['none.service.consul', 'A'],
];
/** The others identify the job. */
const COMPARED_LABEL = /^__(address__|meta_consul_)/;

describe.runIf(consul !== undefined && program !== undefined && hasTool('dig'))('in front of Consul', () => {
  let cluster: LocalCluster;
  let server: AgentMember;
  let listed: AgentMember;
  let unlisted: AgentMember;
  let dnsPort: number;
  let prometheus: Prometheus;
  let instances = 0;

  const register = (agent: AgentMember, Status = 'passing') =>
    cluster.call(agent, 'agent/service/register', {
      ID: `web-${++instances}`,
      Name: 'web',
      Address: `10.0.0.${instances}`,
      Port: 80,
      Tags: instances % 2 === 0 ? ['blue'] : [],
      Meta: { 'team-name': 'shop' },
      Check: { TTL: '1h', Status },
    });
  const answers = (port: number) =>
    QUESTIONS.map((question) =>
      dig('+short', '@127.0.0.1', '-p', `${port}`, ...question)
        .split('\n')
        .sort(),
    );
  const expectSameAsConsul = () =>
    eventuallyHolds(async () => {
      const targets = (await prometheus.targets()) ?? [];
      const found = (job: string) =>
        Object.fromEntries(
          targets
            .filter(({ labels }) => labels.job === job)
            .map(({ discoveredLabels }) => [
              discoveredLabels.__meta_consul_service_id,
              Object.fromEntries(
                Object.entries(discoveredLabels).filter(([name]) => COMPARED_LABEL.test(name)),
              ),
            ]),
        );
      expect(Object.keys(found('direct'))).toHaveLength(instances);
      expect(found('consul_sd')).toEqual(found('direct'));
      expect(found('http_sd')).toEqual(found('direct'));
      const expected = answers(server.ports.dns);
      expect(expected[0]).toContain(`10.0.0.${instances}`);
      expect(answers(dnsPort)).toEqual(expected);
    });

  beforeAll(async () => {
    // The answers are compared, so none may be a random selection.
    const dns_config = { udp_answer_limit: 20 };
    cluster = await startConsulCluster({
      servers: 1,
      clients: 2,
      hasGateway: false,
      settings: { dns_config },
    });
    [server, listed, unlisted] = cluster.agents;
    const token = cluster.readInitFile('discovery.token').trim();
    await cluster.call(server, 'agent/token/default', { Token: token });
    const started = await addDnsGateway(cluster, {
      GATEWAY_NODES: cluster.gatewayNodes.slice(0, 2).join(','),
      GATEWAY_DNS_CONFIG: JSON.stringify(dns_config),
    });
    dnsPort = started.dnsPort;
    const consulSd = ({ url }: { url: string }) => ({
      consul_sd_configs: [{ server: new URL(url).host, token, services: ['web'], refresh_interval: '1s' }],
    });
    const url = `${started.gateway.url}/v1/prometheus/sd?service=web`;
    const authorization = { type: 'Bearer', credentials: token };
    const scrape_configs = Object.entries({
      direct: consulSd(server),
      consul_sd: consulSd(started.gateway),
      http_sd: { http_sd_configs: [{ url, authorization, refresh_interval: '2s' }] },
      // The targets' addresses are invented, so scrapes go to a closed local port.
    }).map(([job_name, job]) => ({ job_name, proxy_url: 'http://127.0.0.1:1', ...job }));
    const [port = 0] = await freePorts(1);
    prometheus = startPrometheusWith(program, JSON.stringify({ scrape_configs }), port);
  });
  afterAll(() => prometheus?.stop());

  test('the instances of listed and unlisted agents are found', async () => {
    await register(listed, 'critical');
    await register(listed);
    await register(unlisted);
    await expectSameAsConsul();
  });

  test('changes arrive while a listed agent is frozen', async () => {
    listed.process.kill('SIGSTOP');
    await register(unlisted);
    await expectSameAsConsul();
  });

  test('changes arrive while it is down', async () => {
    await listed.crash();
    await register(server);
    await expectSameAsConsul();
  });
});
