/** A cluster secured by `proconsul init` for the tests of `apply` and instance editing. */

import { LocalCluster } from '../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../launch/member.ts';
import type { InstanceDefinition } from '../../shared/model/instance-definition.ts';
import { eventually } from '../../shared/testing/eventually.ts';

export const READ_RULES = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }';

export interface TargetsCluster {
  readonly cluster: LocalCluster;
  readonly servers: readonly Member[];
  readonly gateway: Member;
  /** @returns the secret of a new token */
  token(rules: string): Promise<string>;
  instance(id: string): Promise<InstanceDefinition | undefined>;
}

/** Starts three servers and a gateway. The first server has the service `from-file` in its configuration, and serves the UI. */
export async function startTargetsCluster(
  gatewaySettings: Record<string, string> = {},
): Promise<TargetsCluster> {
  const cluster = new LocalCluster();
  await cluster.init(CURRENT, 3);
  const services = [{ name: 'from-file', port: 1, token: cluster.token }];
  const servers: Member[] = [];
  for (const n of [1, 2, 3])
    servers.push(
      await cluster.agent(`server${n}`, {
        extended_meta_keys: true,
        ...(n === 1 && { services, ui_config: { enabled: true } }),
      }),
    );
  const gateway = await cluster.gateway('gateway', gatewaySettings);
  for (const machine of [...servers, gateway]) await machine.run(CURRENT);
  const instance: TargetsCluster['instance'] = async (id) =>
    (
      (await cluster.call(gateway, `internal/proconsul/definitions?service-id=${id}`)) as InstanceDefinition[]
    )[0];
  await eventually(async () => {
    for (const { name } of servers) {
      const headers = { 'X-Consul-Token': cluster.token, 'X-Proconsul-Node': name };
      if (!(await cluster.fetch(gateway, 'agent/self', { headers })).ok) return false;
    }
    return (await instance('from-file'))?.Source === 'agent';
  }, 'the cluster to be ready');
  let policies = 0;
  const token: TargetsCluster['token'] = async (Rules) => {
    const Name = `policy-${policies++}`;
    await cluster.call(gateway, 'acl/policy', { Name, Rules });
    return ((await cluster.call(gateway, 'acl/token', { Policies: [{ Name }] })) as { SecretID: string })
      .SecretID;
  };
  return { cluster, servers, gateway, token, instance };
}
