/** Assembles the Dockerfile's image from the working tree, on Debian with this machine's Node. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { containerRoot } from '../../cache.ts';
import { packagedRelease } from '../../packaged.ts';

const SCRIPT = `
opt=root/opt/proconsul bin=root/usr/local/bin
mkdir -p $opt/node_modules $bin root/consul/data root/consul/config root/consul/secrets
cp "$NODE" $bin/node
ln -s /opt/proconsul/packaging/proconsul.cjs $bin/proconsul
ln -s proconsul $bin/proconsul-gateway
tar -xf "$TARBALL" -C $opt --strip-components 1
cp "$ROOT"/docker/{entrypoint,healthy} $bin
cp "$ROOT"/docker/kubernetes-secret.ts $opt
chmod 0755 $opt/packaging/proconsul.cjs
chown -R 1000:1000 root/consul
# Archives the production dependencies in place. A nested one is part of its parent's directory.
(cd -P "$ROOT" && npm ls --omit=dev --all --parseable | sed "1d; s#^$PWD/##; /\\/node_modules\\//d") >dependencies
tar -cf product.tar --transform 's#^node_modules#opt/proconsul/&#S' -C "$PWD/root" opt usr consul -C "$ROOT" -T "$PWD/dependencies"
rm -r root dependencies
ln -s "$DEBIAN" debian.tar

digest() { echo '"sha256:'$(openssl sha256 -r $1 | cut -d ' ' -f 1)'"'; }
debian=$(digest debian.tar) product=$(digest product.tar)
# image DIGESTS CONFIG
image() {
  echo '{ "os": "linux", "architecture": "'$(dpkg --print-architecture)'",
    "rootfs": { "type": "layers", "diff_ids": ['"$1"'] }, "config": '"$2"' }'
}
image $debian,$product '{ "User": "1000:1000", "WorkingDir": "/opt/proconsul", "Entrypoint": ["entrypoint"],
  "Env": ["PATH=/usr/local/bin:/usr/bin:/bin", "NODE_ENV=production", "PROCONSUL_HEALTH_DIR=/dev/shm"] }' >proconsul.json
image $debian '{ "Entrypoint": ["/bin/sleep", "infinity"] }' >pause.json
echo '[{ "Config": "proconsul.json", "Layers": ["debian.tar", "product.tar"], "RepoTags": ["registry.example/proconsul:'$VERSION'"] },
  { "Config": "pause.json", "Layers": ["debian.tar"], "RepoTags": ["registry.example/pause:1"] }]' >manifest.json
tar --dereference -cf images.tar manifest.json proconsul.json pause.json debian.tar product.tar
rm manifest.json proconsul.json pause.json debian.tar product.tar
`;

/** Writes `images.tar` with `registry.example/proconsul:VERSION` and the pods' sandbox, `registry.example/pause:1`. */
export function writeImages(folder: string, version: string): Promise<void> {
  const root = join(import.meta.dirname, '../../..');
  return packagedRelease().then((packaged) =>
    assemble(folder, version, root, join(packaged, `proconsul-${version}.tgz`)),
  );
}

/** The same for an earlier release, from its build. */
export async function writeReleasedImages(folder: string, version: string, root: string): Promise<void> {
  const tarball = join(folder, 'release.tar');
  await promisify(execFile)('tar', ['-cf', tarball, './dist', './packaging', './package.json'], {
    cwd: root,
  });
  await assemble(folder, version, root, tarball);
}

async function assemble(folder: string, version: string, root: string, tarball: string): Promise<void> {
  const env = {
    ...process.env,
    DEBIAN: await containerRoot(),
    NODE: process.execPath,
    ROOT: root,
    TARBALL: tarball,
    VERSION: version,
  };
  await promisify(execFile)('bash', ['-eo', 'pipefail', '-c', SCRIPT], { cwd: folder, env });
}
