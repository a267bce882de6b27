/** A company PKI made with OpenSSL: a root, intermediate CAs, and a leaf certificate from each. */

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

export interface IssuedFiles {
  /** The intermediate CA alone. */
  readonly ca_file: string;
  readonly cert_file: string;
  readonly key_file: string;
}

/** @returns a function that creates an intermediate CA and a leaf, by default for 127.0.0.1 and server.dc1.consul */
export function createPki(folder: string): (name: string, altNames?: string) => IssuedFiles {
  const create = (name: string, issuer?: string, ...extensions: string[]) => {
    const signer = issuer === undefined ? '' : ` -CA ${issuer}.pem -CAkey ${issuer}.key`;
    const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.pem${signer}`;
    execFileSync('openssl', [...args.split(' '), ...extensions.flatMap((each) => ['-addext', each])], {
      cwd: folder,
      stdio: 'pipe',
    });
    return join(folder, `${name}.pem`);
  };
  create('root');
  return (name, altNames = 'IP:127.0.0.1,DNS:server.dc1.consul') => ({
    ca_file: create(`${name}-ca`, 'root'),
    cert_file: create(name, `${name}-ca`, 'basicConstraints=CA:FALSE', `subjectAltName=${altNames}`),
    key_file: join(folder, `${name}.key`),
  });
}
