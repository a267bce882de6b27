/** Reads client options from the environment variables of Consul's CLI and Go client. */

import { decodeLoosely, decodeText } from '../formats/text-encoding.ts';
import { type ConnectionSettings, nodeFetch, UNPOOLED_FETCHES } from './node-fetch.ts';
import type { ClientOptions } from './options.ts';

/**
 * Reads `CONSUL_HTTP_ADDR`, `CONSUL_HTTP_TOKEN`, `CONSUL_HTTP_TOKEN_FILE`, `CONSUL_HTTP_AUTH` and the TLS
 * variables. Empty variables count as unset.
 *
 * @param env default: `process.env`; on Workers, pass the bindings
 * @throws Error if a variable is invalid, names an unreadable file, or needs Node.js APIs that the runtime lacks
 * @example
 * const client = createClient({ ...optionsFromEnv(), timeoutMs: 5000 });
 */
export function optionsFromEnv(
  env: object = globalThis.process?.env ?? {},
): Pick<ClientOptions, 'address' | 'token' | 'fetch'> {
  const variable = (name: string) => String(Reflect.get(env, name) ?? '').trim();
  for (const name of ['CONSUL_NAMESPACE', 'CONSUL_PARTITION'])
    if (!['', 'default'].includes(variable(name))) throw new Error(`${name} is not supported`);

  const given = variable('CONSUL_HTTP_ADDR') || '127.0.0.1:8500';
  const socketPath = /^unix:\/\/(.+)/.exec(given)?.[1];
  const isTls = isTrue(variable, 'CONSUL_HTTP_SSL') ?? false;
  const address =
    socketPath === undefined
      ? given.split(',').map((each) => urlOf(each.trim(), isTls))
      : ['http://localhost'];
  const settings = {
    ...(socketPath !== undefined && { socketPath }),
    ...(address.some((each) => /^https:/i.test(each)) && tlsSettings(variable)),
  };
  const connection = Object.keys(settings).length === 0 ? undefined : nodeFetch(settings);
  const auth = variable('CONSUL_HTTP_AUTH');
  const fetch = auth === '' ? connection : withBasicAuth(auth, connection);
  if (fetch !== undefined) UNPOOLED_FETCHES.add(fetch);
  const token = tokenOf(variable);
  return { address, ...(token && { token }), ...(fetch && { fetch }) };
}

type Variable = (name: string) => string;

/** As in Consul, `CONSUL_HTTP_SSL` upgrades an http URL, and never downgrades an https one. */
function urlOf(address: string, isTls: boolean): string {
  if (address === '') throw new Error('CONSUL_HTTP_ADDR contains an empty address');
  const url = address.includes('://') ? address : `http://${address}`;
  return isTls ? url.replace(/^http:/i, 'https:') : url;
}

function isTrue(variable: Variable, name: string): boolean | undefined {
  const text = variable(name);
  if (text === '') return undefined;
  if (!/^(?:1|t|true|0|f|false)$/i.test(text)) throw new Error(`${name} must be true or false, not ${text}`);
  return /^[1t]/i.test(text);
}

function tlsSettings(variable: Variable): ConnectionSettings {
  const file = (name: string) =>
    variable(name) && withFiles(name, (fs) => decodeLoosely(fs.readFileSync(variable(name))));
  const folder = variable('CONSUL_CAPATH');
  const ca =
    file('CONSUL_CACERT') ||
    (folder &&
      withFiles('CONSUL_CAPATH', (fs) =>
        fs
          .readdirSync(folder)
          .map((name) => `${folder}/${name}`)
          .filter((path) => fs.statSync(path).isFile())
          .map((path) => decodeLoosely(fs.readFileSync(path)))
          .join('\n'),
      ));
  if ((variable('CONSUL_CACERT') || folder) && !ca.includes('-----BEGIN CERTIFICATE-----'))
    throw new Error('CONSUL_CACERT or CONSUL_CAPATH contains no PEM certificate');
  const [cert, key] = [file('CONSUL_CLIENT_CERT'), file('CONSUL_CLIENT_KEY')];
  if (!cert !== !key) throw new Error('set both CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY, or neither');
  const servername = variable('CONSUL_TLS_SERVER_NAME');
  return {
    ...(ca && { ca, allowPartialTrustChain: true }),
    ...(cert && { cert, key }),
    ...(servername && { servername }),
    ...(isTrue(variable, 'CONSUL_HTTP_SSL_VERIFY') === false && { rejectUnauthorized: false }),
  };
}

/** The file takes precedence, and is read for each request so that it can be replaced. */
function tokenOf(variable: Variable): ClientOptions['token'] {
  const path = variable('CONSUL_HTTP_TOKEN_FILE');
  if (path === '') return variable('CONSUL_HTTP_TOKEN');
  const read = () =>
    withFiles('CONSUL_HTTP_TOKEN_FILE', (fs) => decodeText(fs.readFileSync(path), path)).trim();
  let token = read() || variable('CONSUL_HTTP_TOKEN');
  return () => {
    // A file is briefly empty while it is rewritten.
    token = read() || token;
    return token;
  };
}

const nodeFiles = () => globalThis.process?.getBuiltinModule?.('node:fs');

function withFiles(name: string, read: (fs: ReturnType<typeof nodeFiles>) => string): string {
  const fs = nodeFiles();
  if (fs === undefined) throw new Error(`${name} needs a runtime with node:fs`);
  try {
    return read(fs);
  } catch (cause) {
    throw new Error(`cannot read ${name}: ${Object(cause).message}`, { cause });
  }
}

function withBasicAuth(
  credentials: string,
  fetch: typeof globalThis.fetch | undefined,
): typeof globalThis.fetch {
  const bytes = new TextEncoder().encode(credentials.includes(':') ? credentials : `${credentials}:`);
  const authorization = `Basic ${btoa(String.fromCharCode(...bytes))}`;
  return (input, init) => {
    const headers = new Headers(init?.headers);
    headers.set('Authorization', authorization);
    return (fetch ?? globalThis.fetch)(input, { ...init, headers });
  };
}
