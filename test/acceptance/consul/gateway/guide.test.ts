/**
 * The commands of docs/gateway/consul.md work in front of real Consul. `docker.test.ts` runs its Compose example.
 *
 * @module-tag default-tier
 */

import { expect, test } from 'vitest';
import { Network } from '../../../chaos/network.ts';
import { patternOf, withoutSpace } from '../../../e2e/documented-commands.ts';
import { canUseNamespaces, hasTool } from '../../../e2e/tools.ts';
import { startReader } from './guide.ts';
import { consul } from './installation.ts';

const canRun = consul !== undefined && canUseNamespaces() && ['curl', 'dig', 'jq'].every(hasTool);

test.runIf(canRun)('the guide starts, uses and removes a gateway', async () => {
  using network = Network.create(0);
  await using reader = await startReader(consul, network.hub);
  const { examples, inserted } = await reader.follow(
    'command',
    `curl -sSi -H "$AUTH" -X PUT $API/agent/service/register -d '{"Name": "nowhere", "Port": 80}'; stat -c %a gateway.env token.json`,
  );
  for (const { commands, output, printed } of examples)
    expect.soft(withoutSpace(printed), commands).toMatch(patternOf(output));
  expect(inserted).toMatch(/^HTTP\/1.1 400 .*a port without an address.*600\n600$/ms);
  expect(await reader.shell('cat gateway.log')).toContain('using 3 of 3 Consul agents');
  expect(await reader.shell('consul acl token list; consul acl policy list')).not.toContain('proconsul');
});
