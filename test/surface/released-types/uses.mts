/** A program that uses the types of 0.3.0. It must compile unchanged against every later release. */

import {
  type Client,
  type ClientOptions,
  createClient,
  type HealthEntry,
  RequestError,
  type ServiceClient,
  type ServiceInstance,
  type ServiceOptions,
  type WatchOptions,
} from 'proconsul/client';
import { startServer, type TestServer } from 'proconsul/testing';

export async function main(options: ClientOptions, balancing: ServiceOptions, watching: WatchOptions) {
  const texts: (string | undefined)[] = [options.address, options.token, options.datacenter];
  const fetches: (typeof fetch | undefined)[] = [options.fetch, balancing.fetch];
  const client: Client = createClient({ ...options, fetch: (input, init) => fetch(input, init) });
  const server: TestServer = await startServer({ gateway: true, acl: { token: 'secret' } });
  const service: ServiceClient = createClient(options).service('api', balancing);
  const instances: readonly ServiceInstance[] = await service.instances();
  const response: Response = await service.fetch('/', { method: 'POST' });
  await using registration = await client.register({ Name: 'api' }, { health: () => 'warning' });
  for await (const term of client.elect('leader')) texts.push(term.session, registration.id);
  for await (const { value } of server.client.health.watch('api', watching)) {
    const entries: HealthEntry[] = value;
    if (entries[0]?.Checks[0]?.Status === 'maintenance') break;
  }
  await client.kv
    .put('key', 'value')
    .catch((error: unknown) => error instanceof RequestError && error.status);
  return { texts, fetches, instances, response };
}
