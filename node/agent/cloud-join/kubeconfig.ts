/** Finds the Kubernetes API server and its credentials, in kubeconfig files or in the pod's service account. */

import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, delimiter, dirname, join, resolve } from 'node:path';
import { CORE_SCHEMA, loadAll, mergeTag } from 'js-yaml';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import type { OutboundRequest } from '../../lib/http-client.ts';
import { at, listAt, textAt } from './cloud-api.ts';

const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';
const UNSUPPORTED_CREDENTIALS = ['auth-provider', 'username'];
const PLUGIN_VERSIONS = ['client.authentication.k8s.io/v1', 'client.authentication.k8s.io/v1beta1'];
const PLUGIN_EXTENSION = 'client.authentication.k8s.io/exec';

export interface Cluster {
  /** Without a trailing slash. */
  readonly url: string;
  readonly request: Pick<OutboundRequest, 'headers' | 'tls' | 'proxy'>;
  /** Provides the credential that `request` lacks. See `PluginCredentials`. */
  readonly plugin?: Plugin | undefined;
}

export interface Plugin {
  readonly apiVersion: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly installHint: string;
}

/** A cluster, user or context. Its file names are relative to the kubeconfig that defines it. */
interface Section {
  readonly path: string;
  readonly fields: unknown;
}

/** Uses the given kubeconfig, those in `KUBECONFIG`, the default one, or the in-cluster service account. */
export function clusterFrom(file: string, env: NodeJS.ProcessEnv): Cluster {
  if (file !== '') return clusterOfFiles([file], env);
  const paths = env.KUBECONFIG
    ? env.KUBECONFIG.split(delimiter)
    : [join(env.HOME ?? homedir(), '.kube', 'config')];
  const existing = paths.filter((path) => existsSync(path));
  if (existing.length > 0) return clusterOfFiles(existing, env);
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = env;
  if (!host || !port)
    throw new Error(`${paths.join(delimiter)} not found, and the program is not running in a pod`);
  const [token = '', ca = ''] = ['token', 'ca.crt'].map((name) => readTextFile(join(ACCOUNT, name)));
  return {
    url: `https://${joinHostPort(host, Number(port))}`,
    request: { headers: { authorization: `Bearer ${token.trim()}` }, tls: { ca, rejectUnauthorized: true } },
  };
}

/** As in kubectl, the first file that sets the current context or defines a name wins. */
function clusterOfFiles(paths: readonly string[], env: NodeJS.ProcessEnv): Cluster {
  const files = paths.map((path) => ({
    path,
    config: loadAll(readTextFile(path), { schema: CORE_SCHEMA.withTags(mergeTag) })[0],
  }));
  const section = (kind: string, name: string): Section => {
    for (const { path, config } of files) {
      const found = listAt(config, `${kind}s`).find((each) => at(each, 'name') === name);
      if (found !== undefined) return { path, fields: at(found, kind) };
    }
    return { path: paths.join(delimiter), fields: undefined };
  };
  const current = files.map(({ config }) => textAt(config, 'current-context')).find(Boolean) ?? '';
  const context = section('context', current).fields;
  const cluster = section('cluster', textAt(context, 'cluster'));
  const user = section('user', textAt(context, 'user'));
  const url = textAt(cluster.fields, 'server');
  if (url === '') throw new Error(`${cluster.path} names no server for its current context`);
  const tls = {
    ca: contentOf(cluster, 'certificate-authority'),
    cert: contentOf(user, 'client-certificate'),
    key: contentOf(user, 'client-key'),
    serverName: textAt(cluster.fields, 'tls-server-name') || undefined,
    rejectUnauthorized: at(cluster.fields, 'insecure-skip-tls-verify') !== true,
  };
  const headers = headersOf(user);
  // As in kubectl, a token or a certificate takes precedence over a plugin.
  const hasCredential = 'authorization' in headers || tls.cert !== undefined;
  return {
    url: url.replace(/\/$/, ''),
    request: { headers, tls, proxy: proxyOf(cluster) },
    plugin: hasCredential ? undefined : pluginOf(user, cluster, env),
  };
}

/** Reads a value that is given inline as base64 or as a file path. */
function contentOf({ path, fields }: Section, key: string): string | undefined {
  const inline = textAt(fields, `${key}-data`);
  if (inline !== '') return Buffer.from(inline, 'base64').toString();
  const file = textAt(fields, key);
  return file === '' ? undefined : readTextFile(resolve(dirname(path), file));
}

function headersOf(user: Section): Record<string, string | string[]> {
  const { path, fields } = user;
  const unsupported = UNSUPPORTED_CREDENTIALS.find((key) => at(fields, key));
  if (unsupported !== undefined)
    throw new Error(`${path} has a user with ${unsupported}: want a token, a certificate or exec`);
  const token = textAt(fields, 'token') || contentOf(user, 'tokenFile')?.trim();
  const extras = Object.keys(at(fields, 'as-user-extra') ?? {});
  const headers: [string, string | string[]][] = [
    ['authorization', token ? `Bearer ${token}` : ''],
    ['impersonate-user', textAt(fields, 'as')],
    ['impersonate-uid', textAt(fields, 'as-uid')],
    ['impersonate-group', listAt(fields, 'as-groups').map(String)],
    ...extras.map((key): [string, string[]] => [
      `impersonate-extra-${encodeURIComponent(key)}`,
      listAt(fields, 'as-user-extra', key).map(String),
    ]),
  ];
  return Object.fromEntries(headers.filter(([, value]) => value.length > 0));
}

function pluginOf({ path, fields }: Section, cluster: Section, env: NodeJS.ProcessEnv): Plugin | undefined {
  const exec = at(fields, 'exec');
  if (exec == null) return undefined;
  const invalid = (problem: string) => new Error(`${path} has an exec plugin ${problem}`);
  const [command, apiVersion] = [textAt(exec, 'command'), textAt(exec, 'apiVersion')];
  if (command === '') throw invalid('without a command');
  if (!PLUGIN_VERSIONS.includes(apiVersion))
    throw invalid(`whose apiVersion is not ${PLUGIN_VERSIONS.join(' or ')}`);
  const mode = at(exec, 'interactiveMode') || 'Never';
  if (mode !== 'Never' && mode !== 'IfAvailable')
    throw invalid(`with interactiveMode ${mode}: want Never or IfAvailable, because it gets no terminal`);
  const [args, variables] = [at(exec, 'args') ?? [], at(exec, 'env') ?? []];
  if (!Array.isArray(args) || !args.every((each) => typeof each === 'string'))
    throw invalid('whose args are not a list of strings');
  const isVariable = (each: unknown) =>
    textAt(each, 'name') !== '' && typeof (at(each, 'value') ?? '') === 'string';
  if (!Array.isArray(variables) || !variables.every(isVariable))
    throw invalid('whose env is not a list of names with string values');
  const spec = {
    cluster: at(exec, 'provideClusterInfo') === true ? describeCluster(cluster) : undefined,
    interactive: false,
  };
  return {
    apiVersion,
    // A bare name is looked up in PATH.
    command: basename(command) === command ? command : resolve(dirname(path), command),
    args,
    env: {
      ...env,
      ...Object.fromEntries(variables.map((each) => [textAt(each, 'name'), textAt(each, 'value')])),
      KUBERNETES_EXEC_INFO: JSON.stringify({ kind: 'ExecCredential', apiVersion, spec }),
    },
    installHint: textAt(exec, 'installHint'),
  };
}

/** The `spec.cluster` of an ExecCredential. */
function describeCluster(cluster: Section): object {
  const { fields } = cluster;
  const copied = [
    'server',
    'tls-server-name',
    'insecure-skip-tls-verify',
    'proxy-url',
    'disable-compression',
  ];
  const ca = contentOf(cluster, 'certificate-authority');
  const extension = listAt(fields, 'extensions').find((each) => at(each, 'name') === PLUGIN_EXTENSION);
  return {
    ...Object.fromEntries(copied.map((key) => [key, at(fields, key) || undefined])),
    'certificate-authority-data': ca && Buffer.from(ca).toString('base64'),
    config: at(extension, 'extension') ?? null,
  };
}

function proxyOf({ path, fields }: Section): URL | undefined {
  const given = textAt(fields, 'proxy-url');
  if (given === '') return undefined;
  const proxy = URL.parse(given);
  // The value may contain a password, so it is not quoted.
  if (proxy === null || !['http:', 'https:', 'socks5:'].includes(proxy.protocol))
    throw new Error(`${path} has a proxy-url that is not an http, https or socks5 URL`);
  return proxy;
}
