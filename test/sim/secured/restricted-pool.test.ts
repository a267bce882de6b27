import { expect, test, vi } from 'vitest';
import { PlacementReader } from '../../../node/agent/floating/placement-reader.ts';
import { floatingChecks, floatingGet } from '../../../node/rpc/endpoints.ts';
import { HTTP_PORT, HttpNetwork } from '../world/http.ts';
import { agentToken, MANAGEMENT, SERVERS, SecuredCluster } from './cluster.ts';
import { createTeams } from './teams.ts';

const CHOSEN = [...SERVERS, 'client1'];
const APPLICATION_HOST = 'client2';
const IDS = [...'abcdefgh'].map((letter) => `a-${letter}`);
const TTL = { TTL: '1h', Status: 'passing' };

/** Restricts a running cluster that has floating services on both client agents. */
function restricted(scenario: (cluster: SecuredCluster) => Promise<void>): Promise<void> {
  const [floatingHosts, gatewaySettings] = [[], {}];
  return SecuredCluster.run(
    async (cluster) => {
      for (const ID of IDS)
        await cluster.ok('PUT', 'agent/service/register', { body: { ID, Name: 'a-web', Check: TTL } });
      expect(await hostsOf(cluster)).toEqual(['client1', APPLICATION_HOST]);
      floatingHosts.push(...CHOSEN);
      await cluster.eventually(async () => expect(await hostsOf(cluster)).toEqual(['client1']), 120_000);

      const urls = CHOSEN.map((node) => `http://${cluster.ipOf(node)}:${HTTP_PORT}`);
      Object.assign(gatewaySettings, { GATEWAY_DISCOVERY: 'false', GATEWAY_NODES: urls.join(',') });
      cluster.gateway('gateway').end();
      using transports = vi.spyOn(HttpNetwork.prototype, 'transportOf');
      cluster.restartGateway('gateway');
      using send = vi.spyOn(transports.mock.results[0].value, 'send');
      await cluster.sleep(5000);
      await scenario(cluster);
      expect(new Set(send.mock.calls.map(([url]) => url))).toEqual(new Set(urls));
    },
    undefined,
    { gatewaySettings, agentSettings: { floatingHosts } },
  );
}

async function hostsOf(cluster: SecuredCluster): Promise<string[]> {
  return [...new Set((await cluster.ok('GET', 'catalog/service/a-web')).map(({ Node }) => Node))];
}

test('an application host gets no request and no floating service, also when the chosen agent fails', () =>
  restricted(async (cluster) => {
    const doctor = await cluster.runDoctor('gateway');
    expect(doctor.split('\n').filter((line) => line.includes(APPLICATION_HOST))).toEqual([
      expect.stringMatching(/^Not checked: the settings and disks of /),
    ]);
    expect(doctor).not.toContain('itself');
    const ready = await cluster.access('gateway').call({ method: 'GET', target: '/ready', headers: [] });
    expect(String(ready.headers)).toContain('x-proconsul-discovery,false');
    expect((await cluster.ok('GET', 'agent/self')).DebugConfig).toHaveProperty('FloatingHosts');
    cluster.kill('client1');
    await cluster.sleep(30_000);
    expect(SERVERS).toEqual(expect.arrayContaining(await hostsOf(cluster)));
    for (const id of IDS) await cluster.ok('PUT', `agent/check/pass/service:${id}`);
    expect(Object.keys(await cluster.ok('GET', 'agent/services'))).toEqual(IDS);
    const takeover = {
      via: APPLICATION_HOST,
      body: { ID: IDS[0], Name: 'a-web' },
      headers: ['X-Proconsul-Floating', '1'],
    };
    expect((await cluster.call('PUT', 'agent/service/register', takeover)).text).toContain('floating_hosts');
    expect(cluster.agent(APPLICATION_HOST).local.services().size).toBe(0);
  }));

test("a request for an application host's own service names that agent", () =>
  restricted(async (cluster) => {
    const body = { Name: 'own', Check: TTL };
    await cluster.ok('PUT', 'agent/service/register', { via: APPLICATION_HOST, body });
    // Clients register again after a 404, so another host's instance with their ID must not change the status.
    const warning = expect.stringContaining(`"${APPLICATION_HOST}", outside`);
    const refusal = { status: 404, headers: expect.arrayContaining([warning]) };
    for (const path of [
      'check/pass/service:own',
      'service/deregister/own',
      'service/maintenance/own?enable=true',
    ])
      expect(await cluster.call('PUT', `agent/${path}`)).toMatchObject(refusal);
    const headers = ['X-Proconsul-Node', APPLICATION_HOST];
    expect(await cluster.call('GET', 'agent/services', { headers })).toMatchObject({ status: 404 });
    expect(await cluster.call('PUT', 'agent/check/pass/unknown')).toMatchObject({ status: 404 });
    expect(String((await cluster.call('PUT', 'agent/service/register', { body })).headers)).toContain(
      'second instance',
    );
  }));

test('the token that registered a floating service reaches its agent only for an alias check', () =>
  restricted(async (cluster) => {
    const token = (await createTeams(cluster)).a.SecretID;
    const { server } = cluster.agent('server1');
    const read = (node: string) =>
      server.read(
        floatingGet,
        { node: 'client1', ids: IDS },
        { datacenter: '', token: agentToken(node), consistency: 'default' },
      );
    expect(JSON.stringify(await read('client1'))).not.toContain(MANAGEMENT);
    await expect(read(APPLICATION_HOST)).rejects.toThrow('Permission denied');
    const change = { id: IDS[0], node: 'client1', set: [], remove: [] };
    expect(
      JSON.stringify(await server.write(floatingChecks, change, { datacenter: '', token })),
    ).not.toContain(MANAGEMENT);

    // An alias check reads with the token that registered it.
    await cluster.ok('PUT', 'agent/service/register', {
      via: APPLICATION_HOST,
      body: { Name: 'b-db', Check: TTL },
    });
    const alias = { Name: 'alias', ServiceID: IDS[0], AliasNode: APPLICATION_HOST, AliasService: 'b-db' };
    await cluster.ok('PUT', 'agent/check/register', { body: alias });
    await cluster.ok('PUT', 'agent/check/register', {
      token,
      body: { Name: 'more', ServiceID: IDS[0], ...TTL },
    });
    const { local } = cluster.agent('client1');
    await cluster.ok('PUT', 'agent/check/pass/more', { token });
    await cluster.ok('PUT', 'agent/check/warn/service:b-db', { via: APPLICATION_HOST });
    await cluster.eventually(() => expect(local.checks().get('alias').Status).toBe('warning'));
  }));

test('a check that another token adds takes a heartbeat as soon as the request returns, also during other writes', () =>
  restricted(async (cluster) => {
    const token = (await createTeams(cluster)).a.SecretID;
    const missing = [];
    const addChecks = async (ServiceID) => {
      for (let n = 0; n < 10; n++) {
        const Name = `${ServiceID}-${n}`;
        await cluster.ok('PUT', 'agent/check/register', { token, body: { Name, ServiceID, ...TTL } });
        if ((await cluster.call('PUT', `agent/check/pass/${Name}`, { token })).status !== 200)
          missing.push(Name);
      }
    };
    // The response to a read arrives after those to later writes.
    const read = PlacementReader.prototype.read;
    using _ = vi.spyOn(PlacementReader.prototype, 'read').mockImplementation(async function (...args) {
      const reply = await read.apply(this, args);
      await cluster.sleep(200);
      return reply;
    });
    const registerOthers = async () => {
      for (let n = 0; n < 50; n++) {
        await cluster.ok('PUT', 'agent/service/register', { body: { Name: `b-${n}` } });
        await cluster.sleep(40);
      }
    };
    await Promise.all([addChecks(IDS[0]), registerOthers()]);
    expect(missing).toEqual([]);
  }));
