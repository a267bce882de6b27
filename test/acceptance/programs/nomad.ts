/** A Nomad job whose service and template log in with their workload identities. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import type { AclToken } from '../../../shared/model/acl.ts';
import type { LeafCertificate } from '../../../shared/model/connect.ts';
import { runScenario, UNPRIVILEGED } from './scenario.ts';

const ISOLATION = `
disable_update_check = true
log_level = "INFO"
client {
  cpu_total_compute = 1000
  options = {
    "driver.allowlist"     = "raw_exec"
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,vault"
  }
}`;

const job = (folder: string): string => `
job "web" {
  group "web" {
    network {
      port "http" {}
    }
    service {
      name = "web"
      port = "http"
      task = "web"
      connect { native = true }
      check {
        type     = "tcp"
        interval = "1s"
        timeout  = "1s"
      }
    }
    task "web" {
      driver = "raw_exec"
      consul {}
      template {
        data        = "GREETING={{ key \\"apps/greeting\\" }}"
        destination = "local/env"
        env         = true
      }
      config {
        command = "${process.execPath}"
        args    = ["${folder}/task.cjs"]
      }
    }
  }
}`;

const TASK = `
require('fs').writeFileSync(__dirname + '/task.json', JSON.stringify(process.env));
require('http').createServer().listen(process.env.NOMAD_PORT_http);`;

await runScenario(
  'Nomad',
  1,
  async ({ api, cluster, commands: [setup, run, trust], gateway, sh, start, until }) => {
    await sh(`${setup}proconsul kv put apps/greeting hello`);
    writeFileSync('isolation.hcl', ISOLATION);
    writeFileSync('job.hcl', job(cluster.folder));
    writeFileSync('task.cjs', TASK);
    // An unprivileged Nomad needs no cgroups.
    start(`${UNPRIVILEGED} TMPDIR=/run ${run?.trim()} -dev -config isolation.hcl`);
    await until(async () =>
      (await (await fetch('http://127.0.0.1:4646/.well-known/jwks.json')).text()).includes('kid'),
    );
    await sh(`${trust}nomad job run -detach job.hcl`);

    await until(async () => (await api<unknown[]>('health/connect/web?passing')).length === 1);
    const { CONSUL_HTTP_TOKEN, GREETING } = JSON.parse(readFileSync('task.json', 'utf8'));
    assert.equal(GREETING, 'hello');
    const leaf = await cluster.fetch(gateway, 'agent/connect/ca/leaf/web', {
      headers: { 'X-Consul-Token': CONSUL_HTTP_TOKEN },
    });
    assert.equal(((await leaf.json()) as LeafCertificate).Service, 'web');
    const logins = () => api<AclToken[]>('acl/tokens?authmethod=nomad-workloads');
    const grants = (await logins()).map(
      ({ Policies, TemplatedPolicies }) => Policies?.[0]?.Name ?? TemplatedPolicies?.[0]?.TemplateName,
    );
    assert.deepEqual(grants.sort(), ['builtin/service', 'nomad-tasks']);

    await sh('nomad job stop -detach -purge web');
    await until(async () => (await api<unknown[]>('catalog/service/web')).length === 0);
    await until(async () => (await logins()).length === 0);
  },
);
