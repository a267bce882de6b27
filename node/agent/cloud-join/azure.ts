/** Azure provider: discovers network interfaces by tag or by VM scale set. */

import { readTextFile } from '../../../shared/node/text-file.ts';
import { type Cloud, type FindAgents, fetchAllPages, fetchJson, form, listAt, textAt } from './cloud-api.ts';

const MANAGEMENT = 'https://management.azure.com';
const AUTHORITY = 'https://login.microsoftonline.com';
const JWT_ASSERTION = 'urn:ietf:params:oauth:client-assertion-type:jwt-bearer';
const INTERFACES_VERSION = '2023-09-01';
/** The latest API version that lists the interfaces of a scale set. */
const SCALE_SET_VERSION = '2018-10-01';

export const findOnAzure: FindAgents = async (of, cloud) => {
  const [tag, tagValue, group, scaleSet] = ['tag_name', 'tag_value', 'resource_group', 'vm_scale_set'].map(
    of,
  );
  const isByTag = Boolean(tag && tagValue && !group && !scaleSet);
  if (!isByTag && !(group && scaleSet && !tag && !tagValue))
    throw new Error('want tag_name and tag_value, or resource_group and vm_scale_set');
  const subscription =
    of('subscription_id') || cloud.env.ARM_SUBSCRIPTION_ID || (await ownSubscription(cloud));
  const authorization = `Bearer ${await tokenFor(of, cloud)}`;
  const path = isByTag
    ? `providers/Microsoft.Network/networkInterfaces?api-version=${INTERFACES_VERSION}`
    : `resourceGroups/${group}/providers/Microsoft.Compute/virtualMachineScaleSets/${scaleSet}/networkInterfaces?api-version=${SCALE_SET_VERSION}`;
  const pages = await fetchAllPages(
    (next) =>
      fetchJson(cloud, next || `${MANAGEMENT}/subscriptions/${subscription}/${path}`, {
        headers: { authorization },
      }),
    (page) => textAt(page, 'nextLink'),
  );
  return pages
    .flatMap((page) => listAt(page, 'value'))
    .filter((each) => !isByTag || textAt(each, 'tags', tag ?? '') === tagValue)
    .flatMap((each) => listAt(each, 'properties', 'ipConfigurations'))
    .map((each) => textAt(each, 'properties', 'privateIPAddress'))
    .filter(Boolean);
};

/** Gets an access token with a client secret, a workload identity or the VM's managed identity. */
async function tokenFor(of: (key: string) => string, cloud: Cloud): Promise<string> {
  const { env } = cloud;
  const tenant = of('tenant_id') || env.ARM_TENANT_ID || env.AZURE_TENANT_ID;
  const client = of('client_id') || env.ARM_CLIENT_ID || env.AZURE_CLIENT_ID;
  const secret = of('secret_access_key') || env.ARM_CLIENT_SECRET || env.AZURE_CLIENT_SECRET;
  const tokenFile = env.AZURE_FEDERATED_TOKEN_FILE ?? '';
  if (tenant && client && (secret || tokenFile)) {
    const proof = secret
      ? { client_secret: secret }
      : { client_assertion_type: JWT_ASSERTION, client_assertion: readTextFile(tokenFile).trim() };
    const fields = { grant_type: 'client_credentials', client_id: client, ...proof };
    const url = new URL(`/${tenant}/oauth2/v2.0/token`, env.AZURE_AUTHORITY_HOST || AUTHORITY).href;
    return textAt(
      await fetchJson(cloud, url, form({ ...fields, scope: `${MANAGEMENT}/.default` })),
      'access_token',
    );
  }
  const query = `api-version=2018-02-01&resource=${MANAGEMENT}/${client ? `&client_id=${client}` : ''}`;
  return textAt(await fetchMetadata(cloud, `identity/oauth2/token?${query}`), 'access_token');
}

const ownSubscription = async (cloud: Cloud) =>
  textAt(await fetchMetadata(cloud, 'instance/compute?api-version=2021-02-01'), 'subscriptionId');

const fetchMetadata = (cloud: Cloud, path: string) =>
  fetchJson(cloud, `http://169.254.169.254/metadata/${path}`, {
    headers: { metadata: 'true' },
    isDirect: true,
  });
