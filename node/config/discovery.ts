/**
 * Parses cloud auto-join strings such as `provider=aws tag_key=consul`. The providers are in
 * `node/agent/cloud-join`.
 */

/** The required and the optional keys of each provider. */
const PROVIDERS = {
  aws: [
    ['tag_key', 'tag_value'],
    [
      ...['region', 'addr_type', 'access_key_id', 'secret_access_key', 'session_token', 'service'],
      ...['ecs_cluster', 'ecs_family', 'endpoint'],
    ],
  ],
  azure: [
    [],
    [
      ...['tenant_id', 'client_id', 'subscription_id', 'secret_access_key', 'tag_name', 'tag_value'],
      ...['resource_group', 'vm_scale_set'],
    ],
  ],
  gce: [[], ['tag_value', 'label_key', 'label_value', 'project_name', 'zone_pattern', 'credentials_file']],
  k8s: [[], ['kubeconfig', 'namespace', 'label_selector', 'field_selector', 'host_network']],
  mdns: [['service'], ['domain', 'timeout', 'v6', 'v4']],
  srv: [['service', 'domain'], ['proto']],
} as const;

export type Provider = keyof typeof PROVIDERS;

export interface Discovery {
  readonly provider: Provider;
  /** Returns the value of a key, or '' if it is unset. */
  readonly of: (key: string) => string;
}

/**
 * Parses `key=value` pairs. Keys and values may be quoted.
 * @returns undefined if `text` is a plain address
 * @throws Error for an unsupported provider or a missing, duplicate or unknown key
 */
export function readDiscovery(text: string): Discovery | undefined {
  if (!text.includes('provider=')) return undefined;
  const pairs = [
    ...text.matchAll(/\s*(?:("(?:[^"\\]|\\.)*"|[^\s="]+)=("(?:[^"\\]|\\.)*"|'[^']*'|\S*)|(\S+))/g),
  ];
  const given = new Map<string, string>();
  for (const [, key = '', value = '', invalid] of pairs) {
    if (invalid !== undefined) throw new Error(`${invalid} in "${text}" is not a key=value pair`);
    if (given.has(unquoted(key))) throw new Error(`${unquoted(key)}: duplicate key`);
    given.set(unquoted(key), unquoted(value));
  }
  const provider = given.get('provider') ?? '';
  given.delete('provider');
  if (!isProvider(provider))
    throw new Error(
      `provider "${provider}" is not supported, only ${Object.keys(PROVIDERS).join(', ')}: name servers by address, or by a DNS name that lists them`,
    );
  const [needed, others]: readonly (readonly string[])[] = PROVIDERS[provider];
  const missing = (provider === 'gce' ? gceSelectors(given) : needed)?.find((key) => !given.get(key));
  if (missing !== undefined) throw new Error(`provider=${provider} needs ${missing}`);
  const unknown = [...given.keys()].find((key) => !needed?.includes(key) && !others?.includes(key));
  if (unknown !== undefined) throw new Error(`provider=${provider} has no key ${unknown}`);
  return { provider, of: (key) => given.get(key) ?? '' };
}

/** GCE instances are selected by a tag, a label or both. */
function gceSelectors(given: ReadonlyMap<string, string>): string[] {
  return given.has('label_key') || given.has('label_value') ? ['label_key', 'label_value'] : ['tag_value'];
}

function isProvider(name: string): name is Provider {
  return Object.hasOwn(PROVIDERS, name);
}

function unquoted(text: string): string {
  if (text.startsWith('"')) return text.slice(1, -1).replace(/\\(.)/g, '$1');
  return text.startsWith("'") ? text.slice(1, -1) : text;
}
