import { expect, test } from 'vitest';
import { Site } from './site.ts';

const AGENT_TOKEN = '00000000-0000-4000-8000-000000000101';
const WEB = [{ ServiceName: 'web' }];

test("a lost cluster's floating services return by themselves once the agents' own token may register them", () =>
  new Site(1).run(async (site) => {
    const { servers, clients } = await site.deploy('', true, 1);
    const [server] = servers;
    const gateway = await site.gateway(servers);
    const { SecretID } = await site.json(gateway, 'acl/token', { ServiceIdentities: WEB });
    for (const ID of 'abcd')
      await site.json(gateway, 'agent/service/register', { ID, Name: 'web' }, SecretID);
    await site.sleep(1000);
    site.kill(server);
    server.data = site.emptyDisk();
    await site.start(server);
    await site.sleep(20_000);
    const count = async (path) => (await site.json(server, path)).length;
    await site.until('the clients follow', async () => (await count('catalog/nodes')) === 1 + clients.length);
    await site.sleep(8000);
    expect(await count('catalog/service/web')).toBe(0);

    const { AccessorID, Policies } = await site.json(server, 'acl/token/self', undefined, AGENT_TOKEN);
    await site.json(server, `acl/token/${AccessorID}`, { Policies, ServiceIdentities: WEB });
    await site.until('the services return', async () => (await count('catalog/service/web')) === 4);
  }));
