/** The `kubernetes` auth method against kube-apiserver with RBAC. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { runScenario } from './scenario.ts';

const [CERT, KEY] = ['init/client/cert.pem', 'init/client/key.pem'];

await runScenario('Kubernetes', 1, async ({ commands: [setup, login], sh, start, until }) => {
  writeFileSync('users.csv', 'admin-token,admin,1,system:masters\n');
  start('etcd --unsafe-no-fsync --log-level error');
  start(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1 \
    --endpoint-reconciler-type none --tls-cert-file ${CERT} --tls-private-key-file ${KEY} \
    --service-account-key-file ${KEY} --service-account-signing-key-file ${KEY} \
    --service-account-issuer https://127.0.0.1:6443 --authorization-mode RBAC --token-auth-file users.csv`);
  await sh(`cp init/consul-agent-ca.pem kubernetes-ca.pem
    kubectl config set-cluster test --server https://127.0.0.1:6443 --certificate-authority kubernetes-ca.pem
    kubectl config set-credentials admin --token admin-token
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test`);
  await until(() => sh('sleep 0.5; kubectl get --raw /readyz; kubectl create serviceaccount web'));
  await sh(`${setup}kubectl create token web >web.jwt`);

  await sh(`unset CONSUL_HTTP_TOKEN; ${login}`);
  const register = (name: string) =>
    sh(`CONSUL_HTTP_TOKEN=$(cat web.token) proconsul services register -name ${name}`);
  await register('web');
  await assert.rejects(register('db'), /Permission denied/);
  await sh('kubectl delete serviceaccount web');
  await assert.rejects(sh(login), /Error logging in/);
});
