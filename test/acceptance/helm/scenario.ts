/**
 * Follows docs/operate/kubernetes.md on a real node. `helm.test.ts` runs it in isolation, with the image archive and the chart
 * of the last release as arguments.
 */

import assert from 'node:assert/strict';
import { randomInt, X509Certificate } from 'node:crypto';
import { appendFileSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import manifest from '../../../package.json' with { type: 'json' };
import { AbortPolling, eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { DoctorRule } from '../../doctor-rule/rule.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { pace } from '../../timing.ts';
import { becomeHealthy, sync } from './argo-cd.ts';
import {
  components,
  createNamespace,
  createVolumes,
  render,
  restartDns,
  sh,
  startKubernetes,
  until,
} from './node.ts';
import { query, startPrometheus } from './prometheus.ts';
import { startTraefik } from './traefik.ts';

const ROOT = join(import.meta.dirname, '../../..');
const PAGE = readFileSync(join(ROOT, 'docs/operate/kubernetes.md'), 'utf8');
const blocks = (language: string): string[] =>
  PAGE.split(`\`\`\`${language}\n`)
    .slice(1)
    .map((rest) => rest.slice(0, rest.indexOf('```')));
const [imageValues = '', syncValues = '', ingressValues = '', monitoringValues = ''] = blocks('yaml');
const [images = '', releasedChart = ''] = process.argv.slice(2);
const [install = '', connect = '', printAddress = '', upgrade = '', backUp = '', restore = ''] =
  documentedCommands('operate/kubernetes.md');

const KUBECTL = 'kubectl -n proconsul';
const SERVERS = `${KUBECTL} get pods -l app.kubernetes.io/component=server`;
const podField = async (path: string): Promise<string[]> =>
  (await sh(`${SERVERS} -o 'jsonpath={.items[*]${path}}'`)).split(' ');
const rolledOut = () => sh(`${KUBECTL} rollout status statefulset,deployment`);

const doctorRule = new DoctorRule(() => performance.now());
const runDoctor = () => sh(`${KUBECTL} exec proconsul-server-0 -- proconsul doctor 2>&1 || true`);
/** Like `until`, for a client's request. */
const untilServed = (script: string) =>
  eventually(() => doctorRule.observe(script, runDoctor, sh(script)), script, 1000);

let token = '';
const acknowledged: string[] = [];

try {
  await startKubernetes(images);
  symlinkSync(join(ROOT, 'packaging'), 'packaging');
  await installs();
  await switchesToReleasedChart();
  await upgradesOneServerAtATime();
  await isConfined();
  await Promise.all([syncsAndResolves(), isScraped(), isReachableFromOutside()]);
  await survivesNewAddresses();
  await restoresBackup();
  // Two cores fit one installation at a time. With smaller CPU requests, its servers would starve beside other tests.
  await sh('kubectl delete namespace proconsul --wait=false');
  await syncsAsArgoCd();
  await sh('kubectl delete namespace argo --wait=false');
  await appliesSubchart();
  doctorRule.verify();
  console.log('passed');
} catch (error) {
  console.error(error);
  for (const { name, output } of components) console.error(`== ${name}\n${output().slice(-1000)}`);
  const logs = `kubectl get pods -A -o wide; kubectl get events -A --field-selector type=Warning | tail -25
    for each in proconsul argo applied; do
      kubectl -n $each logs --prefix --tail 25 -l app.kubernetes.io/name=proconsul 2>&1 || true
    done`;
  console.error(await sh(logs).catch(String));
}
// The end of the PID namespace stops all components and pods.
process.exit();

async function installs(): Promise<void> {
  await createNamespace('proconsul');
  appendFileSync('values.yaml', `${imageValues}servers:\n  antiAffinity: preferred\n`);
  const [helmInstall = '', doctor = ''] = install.split('\n');
  await sh(helmInstall);
  // A gateway is listed as not checked until it has reported to the current leader.
  const isWell = async (): Promise<boolean> => {
    const report = await sh(doctor).catch(abortUnlessOverloaded);
    assert.match(report, /^All is well/m);
    assert.doesNotMatch(report, /Not checked/);
    return true;
  };
  await eventually(isWell, doctor, 5000);
  await until(`${connect.replace('curl', 'curl --fail')}`);
  token = await sh(`${connect} echo; echo $CONSUL_HTTP_TOKEN`).then((out) => out.split('\n').at(-1) ?? '');
}

/** Both charts render the same pods, so this gives the upgrade an installation of the last release without starting another cluster. */
async function switchesToReleasedChart(): Promise<void> {
  const pods = await podField('.metadata.uid');
  const released = upgrade.trim().replace('packaging/helm', releasedChart);
  await sh(`${released} --no-hooks --set image.tag=${manifest.version}`);
  assert.deepEqual(await podField('.metadata.uid'), pods);
}

async function isConfined(): Promise<void> {
  assert.equal((await api('PUT', 'kv/anonymous', '')).status, 403);
  const gatewayFiles = await sh(`${KUBECTL} exec deployment/proconsul-gateway -- ls /consul/secrets`);
  assert.equal(gatewayFiles, 'gateway');
  await assert.rejects(sh(`${KUBECTL} exec proconsul-server-0 -- touch /consul/x`), /Read-only file system/);
  assert.equal(await sh(`${KUBECTL} get roles,rolebindings -o name`), '');
}

/** Starting all pods at once can exhaust the host's CPUs and delay the first election, which `doctor` reports for a while. */
function abortUnlessOverloaded(error: Error): never {
  const findings = error.message.match(/^[a-z-]+(?=: )/gm) ?? ['unknown'];
  throw findings.every((name) =>
    [
      'slow-disk',
      'late-gossip',
      'check-failed',
      'gateway-missing',
      'gateway-unreachable',
      'leader-unreachable',
      'token-rejected',
    ].includes(name),
  )
    ? error
    : new AbortPolling(error.message);
}

async function upgradesOneServerAtATime(): Promise<void> {
  const secret = `${KUBECTL} get secret proconsul -o json | jq '.data | del(."gateway.pem", ."gateway-key.pem")'`;
  const [before, pods] = [await sh(secret), await podField('.metadata.uid')];
  appendFileSync('values.yaml', '  config: { node_meta: { step: upgraded } }\n');
  const gateway = '{ env: { GATEWAY_VIEW_BYTES: 33554432 }, extraDnsNames: [registry.example.com] }';
  appendFileSync('values.yaml', `gateway: ${gateway}\n${syncValues}${ingressValues}`);
  appendFileSync('values.yaml', 'externalService: { enabled: true, type: NodePort }\n');
  const watched = `${KUBECTL} get statefulset proconsul-server -o 'jsonpath={.status.readyReplicas}{"\\n"}' --watch`;
  await sh(`${watched} >ready.txt 2>&1 &`);
  const statuses = await whileWriting(async () => {
    await sh(upgrade);
    await rolledOut();
  });
  assert.deepEqual(statuses, [200]);
  assert.equal(await sh('sort -u ready.txt'), '2\n3');
  assert.equal(await sh(secret), before);
  assert.ok((await podField('.metadata.uid')).every((uid) => !pods.includes(uid)));
  await until(`${connect.replace('services', 'nodes?node-meta=step:upgraded | jq -e "length == 3"')}`);
  await hasAllWrites();
  const extraName = '--connect-to ::proconsul.proconsul.svc:8501 https://registry.example.com/ready';
  assert.equal(await sh(`curl --fail --cacert ca.pem ${extraName}`), 'ready');
}

async function isReachableFromOutside(): Promise<void> {
  const external = '--connect-to ::proconsul-external.proconsul.svc:8501 https://registry.example.com/ready';
  await until(`curl --fail --cacert ca.pem ${external}`);
  const traefik = await startTraefik('127.0.0.1:8000');
  await sh(documentedCommands('operate/kubernetes.md', 'Ingress controllers').join(''));
  await until(`[ "$(curl -H 'Host: registry.example.com' http://127.0.0.1:8000/ready)" = ready ]`);
  await traefik.stop('SIGKILL');
}

async function isScraped(): Promise<void> {
  // Argo CD's label tracking does this if the Application's name is not the release's.
  await sh(`${KUBECTL} label services --all --overwrite app.kubernetes.io/instance=application`);
  await eventually(async () => (await api('GET', 'health/service/consul')).status === 200, 'a lookup');
  writeFileSync('monitoring.yaml', monitoringValues);
  const stop = await startPrometheus(
    await render('proconsul packaging/helm -n proconsul -f values.yaml -f monitoring.yaml'),
  );
  await eventuallyHolds(async () => {
    assert.deepEqual(await query('sum by (job) (up)', 'job'), [
      ['proconsul-agents', 3],
      ['proconsul-gateways', 2],
      ['proconsul-health', 2],
      ['proconsul-sync', 2],
    ]);
    assert.deepEqual(await query('sum by (job) (proconsul_sync_leader)', 'job'), [['proconsul-sync', 1]]);
    const lookups = 'group by (service) (consul_health_service_query{service="consul"})';
    assert.deepEqual(await query(lookups, 'service'), [['consul', 1]]);
    // A shipped rule, which must merge the two gateways' series.
    const healthy = 'service:proconsul_instances:healthy{service_name!="consul"}';
    assert.deepEqual(await query(healthy, 'service_name'), [['proconsul-server-proconsul', 3]]);
    assert.deepEqual(await query('ALERTS{severity="critical"}', 'alertname'), []);
  });
  await stop();
  await sh(`${KUBECTL} label services --all --overwrite app.kubernetes.io/instance=proconsul`);
}

async function syncsAndResolves(): Promise<void> {
  const [, corefile = ''] = blocks('text');
  await restartDns(corefile.replace('ADDRESS', await sh(printAddress)));
  await sh(`${KUBECTL} annotate service proconsul-server consul.hashicorp.com/service-sync=true`);
  await resolvesServers();
}

async function resolvesServers(): Promise<void> {
  const addresses = (await podField('.status.podIP')).sort().join('\n');
  await until(`[ "$(dig +short proconsul-server-proconsul.service.consul | sort)" = '${addresses}' ]`);
}

async function survivesNewAddresses(): Promise<void> {
  const before = await podField('.status.podIP');
  await whileWriting(async () => {
    await sh(`kubectl cordon node; ${KUBECTL} delete pod proconsul-server-0`);
    // The eviction API is what `kubectl drain` uses.
    const eviction = '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"proconsul-server-1"}}';
    const evict = `echo '${eviction}' | kubectl create --raw /api/v1/namespaces/proconsul/pods/proconsul-server-1/eviction -f -`;
    await until(`[ $(${KUBECTL} get pdb proconsul-server -o 'jsonpath={.status.disruptionsAllowed}') = 0 ]`);
    await assert.rejects(sh(evict), /disruption budget/);
    const tolerant = '--set-json \'tolerations=[{"operator":"Exists"}]\'';
    await assert.rejects(sh(`${upgrade.trim()} ${tolerant}`), /pre-upgrade/);
    assert.match(await sh(`${KUBECTL} logs job/proconsul-upgrade-check`), /a quorum needs 2/);

    await sh(`${KUBECTL} delete pod proconsul-server-1`);
    await sh(`${KUBECTL} wait --for condition=Ready=false --timeout 2m pod/proconsul-server-2`);
    const liveness = 'https://proconsul-server-2.proconsul-server.proconsul.svc:8501/v1/status/leader';
    assert.equal(await sh(`curl --fail --silent --insecure ${liveness}`), '""');
    await sh(`${KUBECTL} delete pod proconsul-server-2; kubectl uncordon node`);
    await until(`${KUBECTL} wait --for condition=Ready pod/proconsul-server-{0,1,2}`);
  });
  assert.ok((await podField('.status.podIP')).every((address) => !before.includes(address)));
  await hasAllWrites();
  await resolvesServers();
}

async function restoresBackup(): Promise<void> {
  await sh(backUp);
  await sh('helm uninstall proconsul -n proconsul');
  await sh(`${KUBECTL} get secret/proconsul pvc/data-proconsul-server-0`);
  await sh('kubectl delete namespace proconsul');
  await createVolumes('second');
  await sh(restore);
  await hasAllWrites();
}

async function syncsAsArgoCd(): Promise<void> {
  await createNamespace('argo');
  // OpenShift assigns such an ID, which the image does not know, and leaves the group at 0.
  const id = randomInt(1_000_000_000, 2_000_000_000);
  const values = {
    image: { repository: 'registry.example/proconsul' },
    podSecurityContext: { runAsUser: id, runAsGroup: null, fsGroup: id },
    servers: { antiAffinity: 'preferred' },
    gateway: { replicas: 1 },
    sync: { enabled: true, cluster: 'argo' },
  };
  writeFileSync('argo.yaml', JSON.stringify(values));
  const chart = 'proconsul packaging/helm -f argo.yaml';
  const inServer = (command: string) => sh(`kubectl -n argo exec proconsul-server-0 -- ${command}`);
  const secret = "kubectl -n argo get secret proconsul -o 'jsonpath={.data}'";

  await sync('argo', chart).then((healthy) => healthy());
  assert.deepEqual([await inServer('id -u'), await inServer('id -g')], [String(id), '0']);
  await inServer('proconsul kv put sync first');
  const before = await sh(secret);

  // No node fits the replacement of one server. The loss of another then ends the quorum.
  await sync('argo', `${chart} --set servers.resources.requests.cpu=1000`);
  await until(`[ $(kubectl -n argo get pod proconsul-server-2 -o 'jsonpath={.status.phase}') = Pending ]`);
  await sh(`kubectl -n argo delete statefulset proconsul-server --cascade=orphan
    kubectl -n argo delete pod proconsul-server-1`);

  await sync('argo', chart).then((healthy) => healthy());
  assert.equal(await inServer('proconsul kv get sync'), 'first');
  assert.equal(await sh(secret), before);
  assert.equal(await sh('kubectl -n argo get roles,rolebindings -o name'), '');
}

async function appliesSubchart(): Promise<void> {
  await createNamespace('applied');
  await sh(`kubectl create priorityclass important --value 1 --preemption-policy Never
    kubectl -n applied create secret generic settings --from-literal GATEWAY_ACCESS_LOG=json`);
  const apply = async (flags: string): Promise<void> => {
    const args = `platform ${join(import.meta.dirname, 'umbrella')} -n applied ${flags}`;
    await sh(`helm template ${args} | kubectl apply -f -`);
    await becomeHealthy('applied', await render(args));
  };
  const secret = (key: string) =>
    sh(
      `kubectl -n applied get secret platform-proconsul -o 'go-template={{ index .data "${key}" | base64decode }}'`,
    );

  await apply('');
  const management = await secret('management.token');
  // This changes the pod of the Job that creates the Secret.
  await apply("--set 'proconsul.gateway.extraIpAddresses={192.0.2.1}'");
  assert.equal(await secret('management.token'), management);
  const certificate = new X509Certificate(await secret('gateway.pem'));
  assert.ok(certificate.checkHost('a.example.com') && certificate.checkIP('192.0.2.1'));
}

/** Writes one key after another. @returns the distinct statuses of the responses */
async function whileWriting(steps: () => Promise<void>): Promise<number[]> {
  const statuses = new Set<number>();
  let isDone = false;
  const done = steps().finally(() => {
    isDone = true;
  });
  done.catch(() => undefined); // Awaited below.
  for (let key = crypto.randomUUID(); !isDone; key = crypto.randomUUID()) {
    const end = doctorRule.begin('writes', runDoctor);
    // Without a response, nothing was acknowledged.
    const response = await api('PUT', `kv/${key}`).catch(() => undefined);
    end(response?.status === 200);
    if (response !== undefined) statuses.add(response.status);
    if (response?.status === 200) acknowledged.push(key);
    await pace(100);
  }
  await done;
  return [...statuses];
}

async function hasAllWrites(): Promise<void> {
  await untilServed(
    connect.replace('curl', 'curl --fail').replace('catalog/services', 'kv/?keys >keys.json'),
  );
  const stored = new Set(JSON.parse(readFileSync('keys.json', 'utf8')));
  assert.ok(acknowledged.length > 0);
  assert.deepEqual(
    acknowledged.filter((key) => !stored.has(key)),
    [],
  );
}

/** Each request has its own connection, so that the Service chooses among its current pods. */
function api(method: string, path: string, secret = token): Promise<{ status: number; body: string }> {
  const options = {
    method,
    ca: readFileSync('ca.pem'),
    agent: false,
    headers: { 'X-Consul-Token': secret },
  };
  return new Promise((resolve, reject) => {
    request(`https://proconsul.proconsul.svc:8501/v1/${path}`, options, (response) =>
      text(response).then((body) => resolve({ status: response.statusCode ?? 0, body }), reject),
    )
      .on('error', reject)
      .end();
  });
}
