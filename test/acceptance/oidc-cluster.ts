/** A secured cluster with an `oidc` auth method, for the single sign-on tests. */

import { join } from 'node:path';
import { LocalCluster } from '../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../launch/member.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { CLIENT } from './oidc-provider.ts';

const READ = ['key', 'node', 'service', 'session'].map((name) => `${name}_prefix "" { policy = "read" }`);
/** The rules of the role that each group gets. */
const ROLES = {
  staff: READ.join('\n'),
  operators: 'acl = "read" key_prefix "app/" { policy = "write" } service "web" { policy = "write" }',
};

export function methodFor(Name: string, issuer: string, redirects: readonly string[], settings: object = {}) {
  const Config = {
    ...CLIENT,
    OIDCDiscoveryURL: issuer,
    OIDCScopes: ['profile', 'email', 'groups'],
    AllowedRedirectURIs: redirects,
    ListClaimMappings: { groups: 'groups' },
    ...settings,
  };
  return { Name, Type: 'oidc', Config };
}

export class OidcCluster extends LocalCluster {
  readonly auditLog = join(this.folder, 'audit.json');

  /** Three servers, a client agent with an audit log, and a gateway. */
  async setUp(): Promise<{ readonly client: Member; readonly gateway: Member }> {
    await this.init(CURRENT, 3);
    for (const name of ['server1', 'server2', 'server3']) await this.agent(name, { log_level: 'debug' });
    const audit = { enabled: true, sink: { main: { path: this.auditLog } } };
    const client = await this.agent('client', { audit, ui_config: { enabled: true } });
    const gateway = await this.gateway('gateway');
    for (const machine of [...this.servers, client, gateway]) await machine.run(CURRENT);
    await this.#untilRedundant();
    await eventually(() => this.call(gateway, 'acl/roles'));
    for (const [Name, Rules] of Object.entries(ROLES)) {
      await this.call(gateway, 'acl/policy', { Name, Rules });
      await this.call(gateway, 'acl/role', { Name, Policies: [{ Name }] });
    }
    return { client, gateway };
  }

  /** Creates the method, with rules that turn groups into roles. */
  async addMethod(via: Member, method: { readonly Name: string }): Promise<void> {
    await eventually(() => this.call(via, 'acl/auth-method', method));
    for (const BindName of Object.keys(ROLES)) {
      const Selector = `"${BindName}" in list.groups`;
      await this.call(via, 'acl/binding-rule', {
        AuthMethod: method.Name,
        BindType: 'role',
        BindName,
        Selector,
      });
    }
  }

  /** Runs `action` right after SIGKILL has ended the leader, and restarts that server afterwards. */
  async withLeaderKilled<T>(action: () => Promise<T>): Promise<T> {
    const leader = await eventually(async () => {
      const { Servers } = await this.#health();
      const { Name } = Servers.find(({ Leader }) => Leader) ?? {};
      return this.servers.find(({ name }) => name === Name);
    }, 'a leader');
    await leader.process.stop('SIGKILL');
    try {
      return await action();
    } finally {
      await leader.run(CURRENT);
      await this.#untilRedundant();
    }
  }

  async #untilRedundant(): Promise<void> {
    await this.waitForAgents();
    await eventually(async () => (await this.#health()).FailureTolerance === 1, 'three healthy voters');
  }

  #health() {
    return this.call(this.servers[0] as Member, 'operator/autopilot/health') as Promise<{
      FailureTolerance: number;
      Servers: { Name: string; Leader: boolean }[];
    }>;
  }
}
