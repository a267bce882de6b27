/** A one-node Kubernetes cluster of real components, for a process that `runIsolated` started. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parseAllDocuments } from 'yaml';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

export const CONDA = join(import.meta.dirname, '../../../.cache/conda');
/** These addresses exist only in the network namespace. */
const NODE_ADDRESS = '10.254.79.1';
const POD_RANGE = '10.254.80.0/24';
const SERVICE_RANGE = '10.254.81.0/24';

const KERNEL_PARAMETERS = {
  'vm/overcommit_memory': 1,
  'vm/panic_on_oom': 0,
  'kernel/panic': 10,
  'kernel/panic_on_oops': 1,
  'kernel/keys/root_maxkeys': 1_000_000,
  'kernel/keys/root_maxbytes': 25_000_000,
};

export interface Manifest {
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly spec?: unknown;
}

export const components: LocalProcess[] = [];

/** @returns standard output */
export async function sh(script: string): Promise<string> {
  const { stdout } = await promisify(execFile)('bash', ['-eo', 'pipefail', '-c', script], {
    maxBuffer: 2 ** 25,
  }).catch((error) => {
    throw new Error(error.message + error.stdout.slice(-1000));
  });
  return stdout.trim();
}

export function start(command: string): LocalProcess {
  const component = startProcess({
    name: command.split(' ')[0] ?? '',
    program: 'bash',
    args: ['-c', `exec ${command}`],
  });
  components.push(component);
  return component;
}

/** @param args of `helm template` */
export const render = async (args: string): Promise<Manifest[]> =>
  parseAllDocuments(await sh(`helm template ${args}`)).flatMap((each) => each.toJS() ?? []);

export const until = (script: string): Promise<boolean> =>
  eventually(() => sh(script).then(() => true), script, 1000);

/** Afterwards `kubectl` and `helm` work, and this process resolves names and reaches Services as a pod does. */
export async function startKubernetes(images: string): Promise<void> {
  assert.equal(process.ppid, 1, 'run this through helm.test.ts');
  const PATH = `${CONDA}/helm/bin:${CONDA}/programs/bin:${process.env.PATH}`;
  Object.assign(process.env, { PATH, HOME: process.cwd(), KUBECONFIG: join(process.cwd(), 'kubeconfig') });
  await sh(`hostname node
    ip link add node type bridge
    ip address add ${NODE_ADDRESS}/32 dev node
    ip link set node up
    ip route add default dev node
    printf 'nameserver ${NODE_ADDRESS}\\nsearch cluster.local\\noptions ndots:5\\n' >resolv.conf
    mount --bind resolv.conf /etc/resolv.conf`);
  await Promise.all([startControlPlane(), startRuntime(images)]);
  await startKubelet();
  await restartDns('');
}

async function startControlPlane(): Promise<void> {
  await sh('openssl genrsa -out accounts.key; echo admin-token,admin,1,system:masters >users.csv');
  start('etcd --unsafe-no-fsync --log-level error');
  start(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address ${NODE_ADDRESS} --cert-dir . \
    --service-cluster-ip-range ${SERVICE_RANGE} --kubelet-preferred-address-types InternalIP \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    --service-account-issuer https://kubernetes.default.svc --authorization-mode RBAC --token-auth-file users.csv`);
  await until(`kubectl config set-cluster test --server https://${NODE_ADDRESS}:6443 --certificate-authority apiserver.crt
    kubectl config set-credentials admin --token admin-token
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test
    kubectl get --raw /readyz`);
  const flags = '--kubeconfig kubeconfig --leader-elect=false --secure-port 0';
  start(
    `kube-controller-manager ${flags} --root-ca-file apiserver.crt --flex-volume-plugin-dir /var/lib/flex`,
  );
  start(`kube-scheduler ${flags}`);
}

async function startRuntime(images: string): Promise<void> {
  const ipam = { type: 'host-local', subnet: POD_RANGE, routes: [{ dst: '0.0.0.0/0' }] };
  await sh('mkdir /run/cni');
  writeFileSync(
    '/run/cni/pods.conf',
    JSON.stringify({ cniVersion: '0.4.0', name: 'pods', type: 'ptp', ipam }),
  );
  writeFileSync(
    'containerd.toml',
    `version = 2
    disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
    [plugins."io.containerd.grpc.v1.cri"]
    sandbox_image = "registry.example/pause:1"
    disable_apparmor = true
    disable_hugetlb_controller = true
    restrict_oom_score_adj = true
    cni = { bin_dir = "/usr/lib/cni", conf_dir = "/run/cni" }`,
  );
  start('containerd --config containerd.toml');
  await until('ctr version');
  await sh(`ctr --namespace k8s.io images import '${images}'`);
}

async function startKubelet(): Promise<void> {
  // The kubelet insists on these values and cannot set them, so it reads them from read-only files in their place.
  for (const [name, value] of Object.entries(KERNEL_PARAMETERS))
    await sh(`file=$(mktemp -p .); echo ${value} >$file; mount --bind -o ro $file /proc/sys/${name}`);
  writeFileSync(
    'kubelet.json',
    JSON.stringify({
      apiVersion: 'kubelet.config.k8s.io/v1beta1',
      kind: 'KubeletConfiguration',
      protectKernelDefaults: true,
      authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
      authorization: { mode: 'AlwaysAllow' },
      clusterDNS: [NODE_ADDRESS],
      clusterDomain: 'cluster.local',
      volumePluginDir: '/var/lib/flex',
      failSwapOn: false,
      // The host's free disk space is not under test.
      evictionHard: { 'memory.available': '1Mi' },
      imageGCHighThresholdPercent: 100,
    }),
  );
  start(`kubelet --config kubelet.json --kubeconfig kubeconfig --node-ip ${NODE_ADDRESS}`);
  await until('kubectl wait --for condition=Ready node/node');
  start(`kube-proxy --kubeconfig kubeconfig --cluster-cidr ${POD_RANGE} --iptables-localhost-nodeports=false \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0`);
}

let dns: LocalProcess | undefined;

/** Runs CoreDNS for the cluster's zone and the given further server blocks. */
export async function restartDns(serverBlocks: string): Promise<void> {
  await dns?.stop('SIGKILL');
  const cluster = `.:53 {
    kubernetes cluster.local {
      kubeconfig kubeconfig test
    }
  }`;
  writeFileSync('Corefile', `${cluster}\n${serverBlocks}`);
  dns = start('coredns');
  await until('getent hosts kubernetes.default.svc.cluster.local');
}

/** With the volumes for one installation. */
export async function createNamespace(name: string): Promise<void> {
  await createVolumes(name);
  await sh(`kubectl create namespace ${name}
    kubectl label namespace ${name} pod-security.kubernetes.io/enforce=restricted`);
}

export async function createVolumes(prefix: string): Promise<void> {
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
