/** AWS provider: discovers EC2 instances or ECS tasks by tag. */

import { awsClient, awsHost, ownRegion } from './aws-client.ts';
import { at, type FindAgents, fetchAllPages, listAt, textAt, xmlTexts } from './cloud-api.ts';

export const findOnAws: FindAgents = async (of, cloud) => {
  const service = of('service') || 'ec2';
  const kind = of('addr_type') || 'private_v4';
  const find = { ec2: findInstances, ecs: findTasks }[service];
  if (find === undefined) throw new Error(`service=${service}: want ec2 or ecs`);
  const region = of('region') || cloud.env.AWS_REGION || (await ownRegion(cloud));
  const url = of('endpoint') || `https://${awsHost(service, region)}/`;
  const keys = {
    accessKeyId: of('access_key_id'),
    secretAccessKey: of('secret_access_key'),
    sessionToken: of('session_token'),
  };
  const client = await awsClient(service, region, keys, cloud);
  const send: Send = async (body, headers = {}) => {
    const headersOfAll = { 'content-type': 'application/x-www-form-urlencoded', ...headers };
    return client(url, { method: 'POST', headers: headersOfAll, body });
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
  const pages = await fetchAllPages(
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
const MAX_TASKS_PER_CALL = 100;

const findTasks: Find = async (of, kind, send) => {
  if (kind !== 'private_v4') throw new Error(`addr_type=${kind}: ECS tasks support only private_v4`);
  const call = async (action: string, body: object): Promise<unknown> => {
    const target = `AmazonEC2ContainerServiceV20141113.${action}`;
    const headers = { 'content-type': 'application/x-amz-json-1.1', 'x-amz-target': target };
    return JSON.parse(await send(JSON.stringify(body), headers));
  };
  const list = async (action: string, key: string, body: object) => {
    const pages = await fetchAllPages(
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
    for (let i = 0; i < names.length; i += MAX_TASKS_PER_CALL) {
      const tasks = names.slice(i, i + MAX_TASKS_PER_CALL);
      const described = await call('DescribeTasks', { cluster, tasks, include: ['TAGS'] });
      found.push(
        ...listAt(described, 'tasks')
          .filter((task) => hasTag(task, of))
          .flatMap(addressOfTask),
      );
    }
  }
  return found;
};

const hasTag = (task: unknown, of: (key: string) => string) =>
  listAt(task, 'tags').some(
    (tag) => at(tag, 'key') === of('tag_key') && at(tag, 'value') === of('tag_value'),
  );

const addressOfTask = (task: unknown) =>
  listAt(task, 'attachments')
    .flatMap((attachment) => listAt(attachment, 'details'))
    .filter((detail) => at(detail, 'name') === 'privateIPv4Address')
    .map((detail) => textAt(detail, 'value'))
    .slice(0, 1);
