/** AWS provider: discovers EC2 instances or ECS tasks by tag. */

import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import { AwsClient } from 'aws4fetch';
import { ask, askJson, at, type Cloud, everyPage, type FindAgents, listAt, textAt, xmlTexts } from './ask.ts';

export const findOnAws: FindAgents = async (of, cloud) => {
  const service = of('service') || 'ec2';
  const kind = of('addr_type') || 'private_v4';
  const find = { ec2: findInstances, ecs: findTasks }[service];
  if (find === undefined) throw new Error(`service=${service}: want ec2 or ecs`);
  const region = of('region') || cloud.env.AWS_REGION || (await ownRegion(cloud));
  const url =
    of('endpoint') || `https://${service}.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}/`;
  const client = new AwsClient({ ...(await credentials(of, cloud)), service, region });
  const send: Send = async (body, headers = {}) => {
    const headersOfAll = { 'content-type': 'application/x-www-form-urlencoded', ...headers };
    return ask(cloud, await client.sign(url, { method: 'POST', headers: headersOfAll, body }));
  };
  return find(of, kind, send);
};

type Send = (body: string, headers?: Readonly<Record<string, string>>) => Promise<string>;
type Find = (of: (key: string) => string, kind: string, send: Send) => Promise<string[]>;

/** The XML element for each `addr_type`. */
const ADDRESSES: Readonly<Record<string, string>> = {
  private_v4: 'privateIpAddress',
  public_v4: 'ipAddress',
  public_v6: 'ipv6Address',
};

const findInstances: Find = async (of, kind, send) => {
  const address = ADDRESSES[kind];
  if (address === undefined) throw new Error(`addr_type=${kind}: want ${Object.keys(ADDRESSES).join(', ')}`);
  const query = {
    Action: 'DescribeInstances',
    Version: '2016-11-15',
    'Filter.1.Name': `tag:${of('tag_key')}`,
    'Filter.1.Value.1': of('tag_value'),
    'Filter.2.Name': 'instance-state-name',
    'Filter.2.Value.1': 'running',
  };
  const pages = await everyPage(
    (next) => send(String(new URLSearchParams(next === '' ? query : { ...query, NextToken: next }))),
    (page) => xmlTexts(page, 'nextToken')[0] ?? '',
  );
  return pages.flatMap((page) => {
    const own =
      kind === 'public_v6' ? page : page.replace(/<networkInterfaceSet>[\s\S]*?<\/networkInterfaceSet>/g, '');
    return xmlTexts(own, address);
  });
};

/** The limit of one DescribeTasks call. */
const TASKS_AT_ONCE = 100;

const findTasks: Find = async (of, kind, send) => {
  if (kind !== 'private_v4') throw new Error(`addr_type=${kind}: ECS tasks support only private_v4`);
  const call = async (action: string, body: object): Promise<unknown> => {
    const target = `AmazonEC2ContainerServiceV20141113.${action}`;
    const headers = { 'content-type': 'application/x-amz-json-1.1', 'x-amz-target': target };
    return JSON.parse(await send(JSON.stringify(body), headers));
  };
  const list = async (action: string, key: string, body: object) => {
    const pages = await everyPage(
      (next) => call(action, next === '' ? body : { ...body, nextToken: next }),
      (page) => textAt(page, 'nextToken'),
    );
    return pages.flatMap((page) => listAt(page, key));
  };
  const clusters =
    of('ecs_cluster') === '' ? await list('ListClusters', 'clusterArns', {}) : [of('ecs_cluster')];
  const family = of('ecs_family') === '' ? {} : { family: of('ecs_family') };
  const found: string[] = [];
  for (const cluster of clusters) {
    const names = await list('ListTasks', 'taskArns', { cluster, desiredStatus: 'RUNNING', ...family });
    for (let i = 0; i < names.length; i += TASKS_AT_ONCE) {
      const tasks = names.slice(i, i + TASKS_AT_ONCE);
      const described = await call('DescribeTasks', { cluster, tasks, include: ['TAGS'] });
      found.push(
        ...listAt(described, 'tasks')
          .filter((task) => isMeant(task, of))
          .flatMap(addressOfTask),
      );
    }
  }
  return found;
};

const isMeant = (task: unknown, of: (key: string) => string) =>
  listAt(task, 'tags').some(
    (tag) => at(tag, 'key') === of('tag_key') && at(tag, 'value') === of('tag_value'),
  );

const addressOfTask = (task: unknown) =>
  listAt(task, 'attachments')
    .flatMap((attachment) => listAt(attachment, 'details'))
    .filter((detail) => at(detail, 'name') === 'privateIPv4Address')
    .map((detail) => textAt(detail, 'value'))
    .slice(0, 1);

interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

/** Uses the AWS SDK's order: explicit settings, environment, shared credentials file, IAM role. */
export async function credentials(of: (key: string) => string, cloud: Cloud): Promise<Credentials> {
  const { env } = cloud;
  const given = keysFrom(of('access_key_id'), of('secret_access_key'), of('session_token'));
  return (
    given ??
    keysFrom(env.AWS_ACCESS_KEY_ID, env.AWS_SECRET_ACCESS_KEY, env.AWS_SESSION_TOKEN) ??
    keysOfFile(env) ??
    keysOfRole(cloud)
  );
}

function keysFrom(accessKeyId = '', secretAccessKey = '', sessionToken = ''): Credentials | undefined {
  if (accessKeyId === '' || secretAccessKey === '') return undefined;
  return { accessKeyId, secretAccessKey, ...(sessionToken === '' ? {} : { sessionToken }) };
}

function keysOfFile(env: NodeJS.ProcessEnv): Credentials | undefined {
  const path = env.AWS_SHARED_CREDENTIALS_FILE || join(env.HOME ?? homedir(), '.aws', 'credentials');
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch {
    // The file is optional.
    return undefined;
  }
  const profile = `\n${text}`
    .split(/\n\s*\[/)
    .find((part) => part.startsWith(`${env.AWS_PROFILE || 'default'}]`));
  const keys = parseEnv(profile?.slice(profile.indexOf(']') + 1) ?? '');
  return keysFrom(keys.aws_access_key_id, keys.aws_secret_access_key, keys.aws_session_token);
}

/** Credentials of the container's role, or else of the instance's role. */
async function keysOfRole(cloud: Cloud): Promise<Credentials> {
  const { env } = cloud;
  const relative = env.AWS_CONTAINER_CREDENTIALS_RELATIVE_URI;
  const url =
    relative === undefined ? env.AWS_CONTAINER_CREDENTIALS_FULL_URI : `http://169.254.170.2${relative}`;
  let answer: unknown;
  if (url === undefined) {
    const roles = 'meta-data/iam/security-credentials/';
    answer = JSON.parse(await ofMachine(cloud, `${roles}${(await ofMachine(cloud, roles)).split('\n')[0]}`));
  } else {
    const file = env.AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE;
    const token =
      file === undefined ? env.AWS_CONTAINER_AUTHORIZATION_TOKEN : readFileSync(file, 'utf8').trim();
    answer = await askJson(cloud, url, { headers: token === undefined ? {} : { authorization: token } });
  }
  const keys = keysFrom(
    textAt(answer, 'AccessKeyId'),
    textAt(answer, 'SecretAccessKey'),
    textAt(answer, 'Token'),
  );
  if (keys === undefined) throw new Error('the IAM role returned no credentials');
  return keys;
}

export const ownRegion = (cloud: Cloud) => ofMachine(cloud, 'meta-data/placement/region');

/** Reads from the instance metadata service (IMDSv2). */
async function ofMachine(cloud: Cloud, path: string): Promise<string> {
  const base = cloud.env.AWS_EC2_METADATA_SERVICE_ENDPOINT || 'http://169.254.169.254';
  const headers = { 'x-aws-ec2-metadata-token-ttl-seconds': '60' };
  const token = await ask(cloud, new Request(new URL('/latest/api/token', base), { method: 'PUT', headers }));
  return ask(
    cloud,
    new Request(new URL(`/latest/${path}`, base), { headers: { 'x-aws-ec2-metadata-token': token } }),
  );
}
