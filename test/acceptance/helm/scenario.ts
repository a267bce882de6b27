/** Follows docs/kubernetes.md on a real node. `helm.test.ts` runs it in isolation, with the image archive as argument. */

import assert from 'node:assert/strict';
import { appendFileSync, readFileSync, symlinkSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { pace } from '../../timing.ts';
import { components, restartDns, sh, startKubernetes, until } from './node.ts';

const ROOT = join(import.meta.dirname, '../../..');
const PAGE = readFileSync(join(ROOT, 'docs/kubernetes.md'), 'utf8');
const blocks = (language: string): string[] =>
  PAGE.split(`\`\`\`${language}\n`)
    .slice(1)
    .map((rest) => rest.slice(0, rest.indexOf('```')));
const [imageValues = '', syncValues = ''] = blocks('yaml');
const [install = '', connect = '', printAddress = '', upgrade = '', backUp = '', restore = ''] =
  documentedCommands('kubernetes.md');

const KUBECTL = 'kubectl -n proconsul';
const SERVERS = `${KUBECTL} get pods -l app.kubernetes.io/component=server`;
const podField = async (path: string): Promise<string[]> =>
  (await sh(`${SERVERS} -o 'jsonpath={.items[*]${path}}'`)).split(' ');
const rolledOut = () => sh(`${KUBECTL} rollout status statefulset,deployment`);

let token = '';
const acknowledged: string[] = [];

try {
  await startKubernetes(process.argv[2] ?? '');
  symlinkSync(join(ROOT, 'packaging'), 'packaging');
  await installs();
  await upgradesOneServerAtATime();
  await syncsAndResolves();
  await survivesNewAddresses();
  await restoresBackup();
  console.log('passed');
} catch (error) {
  console.error(error);
  for (const { name, output } of components) console.error(`== ${name}\n${output().slice(-1000)}`);
  const logs = `${KUBECTL} get pods -o wide; ${KUBECTL} logs --prefix --tail 25 -l app.kubernetes.io/name=proconsul`;
  console.error(await sh(logs).catch(String));
}
// The end of the PID namespace stops all components and pods.
process.exit();

async function installs(): Promise<void> {
  await createVolumes('first');
  await sh(`kubectl create namespace proconsul
    kubectl label namespace proconsul pod-security.kubernetes.io/enforce=restricted`);
  appendFileSync('values.yaml', `${imageValues}servers:\n  antiAffinity: preferred\n`);
  const [helmInstall = '', doctor = ''] = install.split('\n');
  await sh(helmInstall);
  const report = await eventually(() => sh(doctor).catch(abortUnlessOverloaded), doctor, 5000);
  assert.match(report, /^All is well/m);
  assert.doesNotMatch(report, /Not checked/);
  await until(`${connect.replace('curl', 'curl --fail')}`);
  token = await sh(`${connect} echo; echo $CONSUL_HTTP_TOKEN`).then((out) => out.split('\n').at(-1) ?? '');
  assert.equal((await api('PUT', 'kv/anonymous', '')).status, 403);
  const gatewayFiles = await sh(`${KUBECTL} exec deployment/proconsul-gateway -- ls /consul/secrets`);
  assert.equal(gatewayFiles, 'gateway');
  await assert.rejects(sh(`${KUBECTL} exec proconsul-server-0 -- touch /consul/x`), /Read-only file system/);
  assert.equal(await sh(`${KUBECTL} get roles,rolebindings -o name`), '');
}

/** Starting all pods at once can exhaust the host's CPUs, which `doctor` reports until the load ends. */
function abortUnlessOverloaded(error: Error): never {
  const findings = error.message.match(/^[a-z-]+(?=: )/gm) ?? ['unknown'];
  throw findings.every((name) => ['slow-disk', 'late-gossip'].includes(name))
    ? error
    : new AbortPolling(error.message);
}

async function upgradesOneServerAtATime(): Promise<void> {
  const secret = `${KUBECTL} get secret proconsul -o 'jsonpath={.data}'`;
  const [before, pods] = [await sh(secret), await podField('.metadata.uid')];
  appendFileSync('values.yaml', '  config: { node_meta: { step: upgraded } }\n');
  appendFileSync('values.yaml', `gateway: { env: { GATEWAY_VIEW_BYTES: 33554432 } }\n${syncValues}`);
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
}

async function syncsAndResolves(): Promise<void> {
  await restartDns(
    blocks('text')
      .join('')
      .replace('ADDRESS', await sh(printAddress)),
  );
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

async function createVolumes(prefix: string): Promise<void> {
  for (const name of [0, 1, 2].map((n) => `${prefix}-${n}`)) {
    const everywhere = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'Exists' }] };
    const spec = {
      capacity: { storage: '10Gi' },
      accessModes: ['ReadWriteOnce'],
      local: { path: `/var/lib/${name}` },
      nodeAffinity: { required: { nodeSelectorTerms: [everywhere] } },
    };
    const volume = JSON.stringify({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec });
    // In memory, because `doctor` would report the test machine's disk if it is slow or nearly full.
    await sh(`mount --mkdir -t tmpfs -o mode=755 tmpfs ${spec.local.path}`);
    await sh(`mkdir -p ${spec.local.path}/lost+found; echo '${volume}' | kubectl create -f -`);
  }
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
    // Without a response, nothing was acknowledged.
    const response = await api('PUT', `kv/${key}`).catch(() => undefined);
    if (response !== undefined) statuses.add(response.status);
    if (response?.status === 200) acknowledged.push(key);
    await pace(100);
  }
  await done;
  return [...statuses];
}

async function hasAllWrites(): Promise<void> {
  await until(connect.replace('curl', 'curl --fail').replace('catalog/services', 'kv/?keys >keys.json'));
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
