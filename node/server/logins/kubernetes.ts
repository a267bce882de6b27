/** The `kubernetes` auth method, which authenticates service account tokens with the TokenReview API. */

import { X509Certificate } from 'node:crypto';
import { messageOf, refused } from '../../../shared/errors.ts';
import { struct, text } from '../../../shared/model/schema.ts';
import { fetchJson } from '../../lib/http-client.ts';
import { readConfig, type Validator } from './validator.ts';

const KubernetesConfig = struct('The connection to the Kubernetes API server.', {
  Host: text('`host`, `host:port` or a URL.'),
  CACert: text('PEM.'),
  ServiceAccountJWT: text('May review tokens and read service accounts.'),
});

const SELECTABLE = struct('', {
  serviceaccount: struct('', { namespace: text(), name: text(), uid: text() }),
});

/** A service account annotation that overrides its name. */
const NAME_ANNOTATION = 'consul.hashicorp.com/service-name';
const JWT = /^[\w-]+\.[\w-]+\.[\w-]*$/;

interface TokenReview {
  readonly status?: {
    readonly authenticated?: boolean;
    readonly error?: string;
    readonly user?: { readonly username?: string; readonly uid?: string };
  };
}

interface ServiceAccount {
  readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> };
}

/** @throws ConsulError 500 with Consul's message if the configuration is invalid */
export function kubernetesValidator(given: Readonly<Record<string, unknown>>): Validator {
  const { CACert: ca, Host: host, ServiceAccountJWT: bearer } = readConfig(KubernetesConfig, given);
  const problem = configProblem(host, ca, bearer);
  if (problem !== undefined) throw refused(`Invalid Auth Method: ${problem}`);
  const base = (/^https?:\/\//.test(host) ? host : `https://${host}`).replace(/\/$/, '');
  const headers = { authorization: `Bearer ${bearer}`, 'content-type': 'application/json' };
  const request = (path: string, body?: object): Promise<unknown> =>
    fetchJson(base + path, {
      tls: { ca },
      headers,
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
  return {
    selectable: SELECTABLE,
    variables: ['namespace', 'name', 'uid'].map((name) => `serviceaccount.${name}`),
    probe: async () => undefined,
    async identify(credential) {
      if (!JWT.test(credential)) throw new Error('failed to parse and validate JWT: not a JWT');
      const review = (await request('/apis/authentication.k8s.io/v1/tokenreviews', {
        kind: 'TokenReview',
        apiVersion: 'authentication.k8s.io/v1',
        spec: { token: credential },
      })) as TokenReview;
      const { namespace, name, uid } = reviewed(review);
      const account = await annotated(() =>
        request(
          `/api/v1/namespaces/${encodeURIComponent(namespace)}/serviceaccounts/${encodeURIComponent(name)}`,
        ),
      );
      const known = { namespace, name: account.metadata?.annotations?.[NAME_ANNOTATION] ?? name, uid };
      const variables = Object.entries(known).map(([key, value]) => [`serviceaccount.${key}`, value]);
      return { selectable: { serviceaccount: known }, variables: Object.fromEntries(variables) };
    },
  };
}

function configProblem(host: string, ca: string, bearer: string): string | undefined {
  if (host === '') return 'Config.Host is required';
  if (ca === '') return 'Config.CACert is required';
  try {
    new X509Certificate(ca);
  } catch (error) {
    return `error parsing kubernetes ca cert: ${messageOf(error)}`;
  }
  if (bearer === '') return 'Config.ServiceAccountJWT is required';
  return JWT.test(bearer) ? undefined : 'Config.ServiceAccountJWT is not a valid JWT: not a JWT';
}

/** @throws Error unless the token authenticates a service account */
function reviewed({ status }: TokenReview): { namespace: string; name: string; uid: string } {
  if (status?.error) throw new Error(`lookup failed: ${status.error}`);
  if (status?.authenticated !== true) throw new Error('lookup failed: service account jwt not valid');
  const parts = (status.user?.username ?? '').split(':');
  const [system, kind, namespace, name] = parts;
  if (parts.length !== 4 || !namespace || !name) throw new Error('lookup failed: unexpected username format');
  if (system !== 'system' || kind !== 'serviceaccount')
    throw new Error('lookup failed: username returned is not a service account');
  return { namespace, name, uid: status.user?.uid ?? '' };
}

async function annotated(request: () => Promise<unknown>): Promise<ServiceAccount> {
  try {
    return (await request()) as ServiceAccount;
  } catch (error) {
    throw new Error(`annotation lookup failed: ${messageOf(error)}`);
  }
}
