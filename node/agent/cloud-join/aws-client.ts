/** Signed requests to AWS, and discovery of the host's credentials and region. */

import { Readable } from 'node:stream';
import { AwsV4Signer } from 'aws4fetch';
import { type OutboundRequest, sendRequest } from '../../lib/http-client.ts';
import { type Cloud, fetchJson, fetchText, textAt } from './cloud-api.ts';

export interface AwsCredentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

/** A `credential_process` has no time limit of its own. */
const CREDENTIALS_TIMEOUT_MS = 60_000;
/** In a container behind a hop limit of 1, the response with the IMDSv2 token never arrives. */
const IMDS_TOKEN_TIMEOUT_MS = 3000;

/**
 * @param configured used if both keys are set
 * @returns a function that signs and sends a request and resolves with the response body
 */
export async function awsClient(
  service: string,
  region: string,
  configured: AwsCredentials,
  cloud: Cloud,
): Promise<(url: string, request: OutboundRequest) => Promise<string>> {
  const { env } = cloud;
  // As in Consul, keys in the environment override AWS_PROFILE. The JavaScript SDK has the opposite order.
  const fromEnvironment = {
    accessKeyId: env.AWS_ACCESS_KEY_ID ?? '',
    secretAccessKey: env.AWS_SECRET_ACCESS_KEY ?? '',
    sessionToken: env.AWS_SESSION_TOKEN,
  };
  const fixed = [configured, fromEnvironment].find((keys) => keys.accessKeyId && keys.secretAccessKey);
  const credentials = fixed === undefined ? await providerChain(region, cloud) : async () => fixed;
  return async (url, request) => {
    const { method = 'GET', headers = {}, body } = request;
    const { accessKeyId, secretAccessKey, sessionToken = '' } = await credentials();
    const signer = new AwsV4Signer({
      url,
      method,
      headers: Object.entries(headers).map(([name, value]): [string, string] => [name, String(value)]),
      service,
      region,
      accessKeyId,
      secretAccessKey,
      sessionToken,
      // A file's digest is already in its headers.
      body: typeof body === 'string' ? body : null,
    });
    return fetchText(cloud, url, { ...request, headers: Object.fromEntries((await signer.sign()).headers) });
  };
}

/** The domains of the partitions other than the standard one, by the prefix of their regions. */
const DOMAINS = [
  ['cn-', 'amazonaws.com.cn'],
  ['eusc-', 'amazonaws.eu'],
  ['eu-isoe-', 'cloud.adc-e.uk'],
  ['us-iso-', 'c2s.ic.gov'],
  ['us-isob-', 'sc2s.sgov.gov'],
  ['us-isof-', 'csp.hci.ic.gov'],
] as const;

export function awsHost(service: string, region: string): string {
  const domain = DOMAINS.find(([prefix]) => region.startsWith(prefix))?.[1] ?? 'amazonaws.com';
  return `${service}.${region}.${domain}`;
}

/** The region of this ECS task or EC2 instance. */
export async function ownRegion(cloud: Cloud): Promise<string> {
  const { env } = cloud;
  if (env.ECS_CONTAINER_METADATA_URI_V4) {
    const task = await fetchJson(cloud, `${env.ECS_CONTAINER_METADATA_URI_V4}/task`, { isDirect: true });
    const region = textAt(task, 'TaskARN').split(':')[3];
    if (region) return region;
  }
  if (env.AWS_EC2_METADATA_DISABLED === 'true') throw new Error('no region is configured: set AWS_REGION');
  const base = new URL('/latest', env.AWS_EC2_METADATA_SERVICE_ENDPOINT || 'http://169.254.169.254');
  const headers = await fetchText(cloud, `${base}/api/token`, {
    method: 'PUT',
    headers: { 'x-aws-ec2-metadata-token-ttl-seconds': '60' },
    timeoutMs: IMDS_TOKEN_TIMEOUT_MS,
    isDirect: true,
  }).then(
    (token) => ({ 'x-aws-ec2-metadata-token': token }),
    // IMDSv1 needs no token.
    (error: unknown) => (env.AWS_EC2_METADATA_V1_DISABLED === 'true' ? Promise.reject(error) : {}),
  );
  return fetchText(cloud, `${base}/meta-data/placement/region`, { headers, isDirect: true });
}

/** AWS's default chain, which reads `process.env` and renews credentials before they expire. */
async function providerChain(region: string, cloud: Cloud): Promise<() => Promise<AwsCredentials>> {
  const { defaultProvider } = await import('@aws-sdk/credential-provider-node');
  const requestHandler = { handle: (request: SdkRequest) => sendForSdk(request, cloud) };
  const provider = defaultProvider({
    // Credential files may be rotated while the agent runs.
    ignoreCache: true,
    clientConfig: { requestHandler },
    parentClientConfig: { region },
  });
  return () =>
    new Promise((resolve, reject) => {
      const timer = cloud.clock.setTimer(CREDENTIALS_TIMEOUT_MS, () =>
        reject(new Error('timed out loading AWS credentials')),
      );
      void provider()
        .then(resolve, reject)
        .finally(() => timer.cancel());
    });
}

interface SdkRequest extends Required<Pick<OutboundRequest, 'method' | 'headers' | 'body'>> {
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly path: string;
  readonly query?: Record<string, string>;
}

/** Sends the SDK's STS and SSO requests through our client, for its proxy and CA support. */
async function sendForSdk(request: SdkRequest, { clock, send = sendRequest }: Cloud) {
  const { protocol, hostname, port = '', path, query, method, headers, body } = request;
  const url = new URL(`${protocol}//${hostname}:${port}${path}`);
  url.search = String(new URLSearchParams(query));
  const response = await send(url.href, { method, headers, body, clock });
  const content = Readable.from([Buffer.from(response.text)]);
  return { response: { statusCode: response.status, headers: response.headers, body: content } };
}
