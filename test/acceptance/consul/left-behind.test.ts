/** Finishes a migration while a real Consul still has instances, and then removes their copies as a user would. */

import { execFileSync } from 'node:child_process';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { findConsul } from '../../e2e/tools.ts';

const consul = findConsul();
const TOKEN = '11111111-1111-1111-1111-111111111111';
const ODD_IDS = ["it's $(a) `b` \\c", '-d=é/日本?', 'tab\there'];

describe.runIf(consul !== undefined)('after import -finish', () => {
  let [old, present]: LocalCluster[] = [];
  let finished = '';
  const env = () => ({ CONSUL_HTTP_ADDR: present.servers[0].url, CONSUL_HTTP_TOKEN: TOKEN });
  const cli = async (...args) => (await present.cli(present.servers[0], args)).output;
  const instance = (ID, Name = ID, Address = '10.0.0.7') => ({ ID, Name, Address, Port: 80 });
  const put = (path, body = {}, token = TOKEN) =>
    request(`${present.firstGateway.url}/v1/agent/service/${path}`, { body, token });
  const placesOf = async (service) =>
    (await present.call(present.servers[0], `catalog/service/${service}`))
      .map(({ Node, ServiceID }) => `${Node} ${ServiceID}`)
      .sort();
  async function tokenFor(service) {
    const [server] = present.servers;
    await present.call(server, 'acl/policy', {
      Name: service,
      Rules: `service "${service}" { policy = "write" }`,
    });
    return (await present.call(server, 'acl/token', { Policies: [{ Name: service }] })).SecretID;
  }

  beforeAll(async () => {
    const settings = (tokens) => ({
      primary_datacenter: 'dc1',
      acl: { enabled: true, default_policy: 'deny', tokens: { agent: TOKEN, ...tokens } },
    });
    [old, present] = await Promise.all([
      startCluster({
        consul,
        servers: 1,
        clients: 1,
        hasGateway: false,
        token: TOKEN,
        settings: settings({ master: TOKEN }),
      }),
      startCluster({
        servers: 1,
        token: TOKEN,
        settings: settings({ initial_management: TOKEN }),
        gatewayEnv: { GATEWAY_TOKEN: TOKEN },
      }),
    ]);
    const [server, client] = old.agents;
    const register = (agent, body) =>
      eventually(() => old.call(agent, 'agent/service/register', body).then(() => true));
    for (const ID of ['own', 'theirs', 'twice', 'rival', 'kept']) await register(client, instance(ID));
    for (const ID of [...ODD_IDS, 'tab here']) await register(client, instance(ID, 'odd'));
    await register(server, instance('twice'));
    await register(server, instance('rival', 'rival', '10.0.0.8'));
    await old.call(server, 'catalog/register', {
      Node: 'external',
      Address: '10.0.0.9',
      Service: { Service: 'saas' },
    });
    const source = [`-old-token=${TOKEN}`, server.url];
    const importer = startProcess({
      name: 'import',
      args: [AGENT_PROGRAM, 'import', '-apply', '-mirror', ...source],
      env: env(),
    });
    try {
      await eventually(
        async () => importer.output().includes('Mirroring.') && (await placesOf('odd')).length === 4,
        'the copies',
      );
      await cli('move', '-prefix=');
    } finally {
      await importer.stop('SIGKILL');
    }
    await register(client, instance('late'));
    await eventually(async () => (await old.call(server, 'catalog/service/late')).length > 0);
    finished = await cli('import', '-finish', ...source);
  });
  afterAll(() => Promise.all([old?.stop(), present?.stop()]));

  test('names an instance that has no copy, and does not release the old servers', () => {
    expect(finished.match(/^Only in Consul: .*/gm)).toEqual(['Only in Consul: "late" on client1']);
    expect(finished).toMatch(/Keep the old servers running/);
    expect(finished).not.toMatch(/saas|Left behind: "late"/);
  });

  test('a shell runs each printed command for exactly its instance', async () => {
    const commands = finished.match(/(?<=^ {2})proconsul .*(it'|-d=|'tab').*/gm);
    const script = `proconsul() { '${process.execPath}' '${AGENT_PROGRAM}' "$@"; }\n${commands.join('\n')}`;
    execFileSync('bash', ['-ec', script], { env: { ...process.env, ...env() } });
    expect(await placesOf('odd')).toEqual(['client1 tab here']);
  });

  test("a service's own token replaces its copy, and no other service's", async () => {
    const token = await tokenFor('own');
    expect((await put('deregister/theirs', {}, token)).status).toBe(403);
    expect((await put('register', instance('theirs', 'own'), token)).status).toBe(200);
    expect(await placesOf('theirs')).toEqual(['client1 theirs']);
    expect((await put('register', instance('own'), token)).status).toBe(200);
    expect(await placesOf('own')).toEqual(['server1 own', 'server1 theirs']);
  });

  test('a deregistration removes the copies of one instance, and keeps those of two', async () => {
    expect((await put('deregister/twice')).status).toBe(200);
    expect(await placesOf('twice')).toEqual([]);
    const ambiguous = await put('deregister/rival');
    expect([ambiguous.status, ambiguous.text]).toEqual([400, expect.stringContaining('several copies')]);
    expect(await placesOf('rival')).toEqual(['client1 rival', 'server1-consul rival']);
  });

  test('an external service that is registered on such a node later is no copy', async () => {
    const Service = { ID: 'added', Service: 'added', Address: '10.0.0.7', Port: 80 };
    await present.call(present.servers[0], 'catalog/register', {
      Node: 'client1',
      SkipNodeUpdate: true,
      Service,
    });
    expect(await cli('doctor')).not.toContain('"added"');
    expect((await put('deregister/added')).status).toBe(404);
    expect(await placesOf('added')).toEqual(['client1 added']);
  });

  test('doctor warns of a copy until it is removed', async () => {
    expect(await cli('doctor')).toMatch(/^Warning: left-in-consul: "kept" on client1 /m);
    await put('deregister/kept');
    expect(await cli('doctor')).not.toContain('"kept"');
  });
});
