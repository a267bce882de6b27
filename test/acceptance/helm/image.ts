/** Assembles the runtime stage of the Dockerfile from the working tree, on Debian with this machine's Node. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { DEBIAN_MIRRORS } from '../../e2e/tools.ts';

const SCRIPT = `
mmdebstrap --quiet --variant=extract --include=base-files,bash,coreutils,dash,libatomic1,libstdc++6 bookworm root "$@"
opt=$PWD/root/opt/proconsul bin=$PWD/root/usr/local/bin
mkdir -p $opt $bin root/consul/data root/consul/config root/consul/secrets
cp "$NODE" $bin/node
ln -s /opt/proconsul/packaging/proconsul.cjs $bin/proconsul
ln -s proconsul $bin/proconsul-gateway
tar -xf "$(npm pack --silent --ignore-scripts "$ROOT")" -C $opt --strip-components 1
(
  cd "$ROOT"
  cp docker/entrypoint docker/healthy $bin
  cp docker/kubernetes-secret.ts $opt
  npm ls --omit=dev --all --parseable | sed "1d; s#^$PWD/##" | xargs cp -r --parents -t $opt
)
chmod 0755 $opt/packaging/proconsul.cjs
chown -R 1000:1000 root/consul
tar -cf layer.tar -C root .
rm -r root

layers='"os": "linux", "architecture": "'$(dpkg --print-architecture)'",
  "rootfs": { "type": "layers", "diff_ids": ["sha256:'$(sha256sum <layer.tar | cut -d ' ' -f 1)'"] }'
echo "{ $layers"', "config": { "User": "1000:1000", "WorkingDir": "/opt/proconsul", "Entrypoint": ["entrypoint"],
  "Env": ["PATH=/usr/local/bin:/usr/bin:/bin", "NODE_ENV=production"] } }' >proconsul.json
echo "{ $layers"', "config": { "Entrypoint": ["/bin/sleep", "infinity"] } }' >pause.json
echo '[{ "Config": "proconsul.json", "Layers": ["layer.tar"], "RepoTags": ["registry.example/proconsul:'$VERSION'"] },
  { "Config": "pause.json", "Layers": ["layer.tar"], "RepoTags": ["registry.example/pause:1"] }]' >manifest.json
tar --remove-files -cf images.tar manifest.json proconsul.json pause.json layer.tar
`;

/** Writes `images.tar` with `registry.example/proconsul:VERSION` and the pods' sandbox, `registry.example/pause:1`. */
export async function writeImages(folder: string, version: string): Promise<void> {
  const env = {
    ...process.env,
    NODE: process.execPath,
    ROOT: join(import.meta.dirname, '../../..'),
    VERSION: version,
  };
  await promisify(execFile)('bash', ['-eo', 'pipefail', '-c', SCRIPT, 'bash', ...DEBIAN_MIRRORS], {
    cwd: folder,
    env,
  });
}
