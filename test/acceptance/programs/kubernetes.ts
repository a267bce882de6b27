/** The `kubernetes` auth method against kube-apiserver with RBAC. */

import assert from 'node:assert/strict';
import { startKubernetes } from './kubernetes-cluster.ts';
import { runScenario } from './scenario.ts';

await runScenario('Kubernetes', 1, async (scenario) => {
  const {
    commands: [setup, login],
    sh,
  } = scenario;
  await startKubernetes(scenario);
  await sh('kubectl create serviceaccount web');
  await sh(`${setup}kubectl create token web >web.jwt`);

  await sh(`unset CONSUL_HTTP_TOKEN; ${login}`);
  const register = (name: string) =>
    sh(`CONSUL_HTTP_TOKEN=$(cat web.token) proconsul services register -name ${name}`);
  await register('web');
  await assert.rejects(register('db'), /Permission denied/);
  await sh('kubectl delete serviceaccount web');
  await assert.rejects(sh(login), /Error logging in/);
});
