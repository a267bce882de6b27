/** Generates requests for every write in the operation table, with names of other teams in any field of its schema. */

import type { Operation } from '../../../shared/model/api/operation.ts';
import { QUERY_PARAMETERS } from '../../../shared/model/api/parameters.ts';
import { isList, isMap, isStruct, isUnion, type Schema } from '../../../shared/model/schema.ts';
import type { Dice } from '../../fuzz/dice.ts';
import { DESCRIBED } from '../../fuzz/http-inputs.ts';
import { HOSTS, type Names, nodeId, queryId, TTL_CHECK } from './teams.ts';

export interface Write {
  readonly operation: string;
  readonly method: Operation['method'];
  readonly target: string;
  readonly headers: readonly string[];
  readonly body: string | undefined;
  readonly via: string;
}

export interface Vocabulary {
  readonly own: Names;
  readonly foreign: Names;
  readonly reserved: Names;
}

const NODE = { Node: 'web-node', ID: nodeId('web'), Address: '10.1.0.2' };
const INSTANCE = { ID: 'web-external', Service: 'web', Port: 2 };
const PROXY = { Kind: 'connect-proxy', Port: 2, Proxy: { DestinationServiceName: 'web' } };
const CHECK = { CheckID: 'web-check', ServiceID: 'web-external', ServiceName: 'web' };
const SERVICE = {
  ID: 'web',
  Name: 'web',
  Address: '10.1.0.2',
  Port: 2,
  Check: { CheckID: 'service:web', ...TTL_CHECK },
};
const QUERY = { ID: '', Name: 'web-#', Service: { Service: 'web' } };
const INTENTION = { SourceName: 'web', DestinationName: 'web', Action: 'allow' };

/**
 * Ordinary bodies of team `web` to vary, because a wholly random one is rarely valid. `#` becomes a random number. Other
 * operations start with an empty body.
 */
export const ORDINARY: Readonly<Record<string, readonly unknown[]>> = {
  agentServiceRegister: [
    SERVICE,
    { ...SERVICE, ID: 'web-floating', Check: { CheckID: 'service:web-floating', ...TTL_CHECK } },
    { Name: 'web', ID: 'web-proxy', ...PROXY },
    {
      Name: 'web',
      Address: '10.1.0.2',
      Port: 2,
      Connect: { SidecarService: { Name: 'web-sidecar-proxy', Check: TTL_CHECK } },
    },
  ],
  agentCheckRegister: ['web', 'web-floating'].map((ServiceID) => ({ Name: 'web', ServiceID, ...TTL_CHECK })),
  agentCheckUpdate: [{ Status: 'warning' }],
  catalogRegister: [
    NODE,
    { ...NODE, Node: 'web-renamed' },
    { ...NODE, Service: INSTANCE, Check: CHECK },
    { Node: 'client1', SkipNodeUpdate: true, Service: INSTANCE, Checks: [CHECK] },
    { Node: 'db-node', SkipNodeUpdate: true, Service: { ...INSTANCE, ...PROXY } },
  ],
  catalogDeregister: [{}, { ServiceID: 'web' }, { CheckID: 'web-check' }].map((part) => ({
    Node: 'web-node',
    ...part,
  })),
  txn: ['set', 'set', 'delete'].flatMap((Verb) => [
    [{ Node: { Verb, Node: NODE } }],
    [{ KV: { Verb, Key: 'web/key' } }],
    [{ Service: { Verb, Node: 'db-node', Service: { ...INSTANCE, ...PROXY } } }],
    [
      { Service: { Verb: 'set', Node: 'db-node', Service: INSTANCE } },
      { Check: { Verb, Check: { Node: 'db-node', ...CHECK } } },
    ],
  ]),
  sessionCreate: [{ Node: 'web-node', Checks: [] }],
  queryCreate: [QUERY, QUERY, { ...QUERY, ID: queryId('web') }, { ...QUERY, Name: '', Session: '' }],
  queryUpdate: [QUERY],
  configPut: [{ Kind: 'service-defaults', Name: 'web' }],
  coordinateUpdate: [
    { Node: 'web-node', Coord: { Vec: Array(8).fill(0), Error: 1, Adjustment: 0, Height: 0.001 } },
  ],
  meshCreateIntention: [INTENTION],
  meshPutExactIntention: [INTENTION],
  meshUpdateIntention: [INTENTION],
};

export const WRITES = Object.entries(DESCRIBED).filter(([, { method }]) => method !== 'GET');

/** The kind of object that a field probably names, by the end of its path. The first match applies. */
const KINDS: readonly (readonly [RegExp, keyof Names])[] = [
  [/(?:CheckID|\.check|Checks\.0|Checks?(?:\.0|Register)?\.(?:ID|Name))$/, 'check'],
  [/^query\w+\.(?:id|name)$/i, 'query'],
  [/\.(?:key|prefix)$/i, 'key'],
  [/node$/i, 'node'],
  [/(?:service(?:Register)?\.?(?:id)?|name|source|destination)$/i, 'service'],
  [/(?:id|session|acquire|release|accessor)$/i, 'uuid'],
];
const WORDS: Readonly<Record<string, readonly string[]>> = {
  Verb: ['set', 'cas', 'delete', 'delete-cas', 'delete-tree', 'lock', 'unlock'],
  kind: ['service-defaults', 'service-intentions', 'default'],
  enable: ['true', 'false'],
  dc: ['dc1'],
};
const NEEDED_PARAMETERS = ['enable', 'source', 'destination'];

interface Field {
  readonly path: readonly string[];
  readonly schema: Schema;
}

export function randomWrite(dice: Dice, words: Vocabulary, [name, operation]: [string, Operation]): Write {
  const parameter = (key: string, schema?: Schema): string =>
    encodeURIComponent(String(randomScalar(dice, words, [name, key], schema)));
  const query = operation.query
    .filter((key) => NEEDED_PARAMETERS.includes(key) || dice.chance(key === 'keep-id' ? 0.7 : 0.2))
    .map((key) => `${key}=${parameter(key, QUERY_PARAMETERS[key])}`);
  const via = dice.one([...HOSTS, 'gateway']);
  const routing = [
    ['X-Proconsul-Node', dice.one(HOSTS)],
    ['X-Proconsul-Floating', '1'],
    ['X-Proconsul-Relay', dice.one(HOSTS)],
    ['X-Proconsul-Claim', '1'],
  ];
  return {
    operation: name,
    method: operation.method,
    target: `${operation.path.replace(/\{(\w+)\}/g, (_, key: string) => parameter(key))}?${query.join('&')}`,
    headers: routing.filter(() => dice.chance(0.1)).flat(),
    body: operation.body && ('bytes' in operation.body ? 'x' : randomBody(dice, words, name, operation.body)),
    via,
  };
}

function randomBody(dice: Dice, words: Vocabulary, name: string, schema: Schema): string {
  let body = dice.one(ORDINARY[name] ?? [isList(schema) ? [] : {}]);
  const fields = fieldsOf(schema, []);
  const names = fields.filter(({ path }) => kindOf([name, ...path]) !== undefined);
  const given = names.filter(({ path }) => valueAt(body, path) !== undefined);
  const beside = names.filter(({ path }) => valueAt(body, path.slice(0, -1)) !== undefined);
  const groups = [given, given, given, beside, fields].filter(({ length }) => length > 0);
  for (let left = dice.one([1, 1, 1, 2, 3]); left > 0 && groups.length > 0; left--) {
    const field = dice.one(dice.one(groups));
    body = withValue(body, field.path, randomScalar(dice, words, [name, ...field.path], field.schema));
  }
  return JSON.stringify(body).replace('#', String(dice.below(1e6)));
}

/** Every scalar of a schema. Only the top-level list gets a second item. */
function fieldsOf(schema: Schema, path: readonly string[]): Field[] {
  if (isUnion(schema)) return schema.of.flatMap((each) => fieldsOf(each, path));
  if (isMap(schema)) return fieldsOf(schema.of, [...path, 'db']);
  if (isList(schema))
    return (path.length === 0 ? ['0', '1'] : ['0']).flatMap((at) => fieldsOf(schema.of, [...path, at]));
  if (!isStruct(schema)) return [{ path, schema }];
  return Object.entries(schema.fields).flatMap(([key, field]) =>
    fieldsOf(field, [...path, field.notes.json ?? key]),
  );
}

function kindOf(path: readonly string[]): keyof Names | undefined {
  return KINDS.find(([pattern]) => pattern.test(path.join('.')))?.[1];
}

function randomScalar(dice: Dice, words: Vocabulary, path: readonly string[], schema?: Schema): unknown {
  const known = WORDS[path.at(-1) ?? ''] ?? schema?.notes.oneOf ?? schema?.notes.known;
  if (known !== undefined) return dice.one(known);
  if (schema?.is === 'bool') return dice.chance(0.7);
  if (schema?.is.startsWith('duration')) return '1h';
  if (schema !== undefined && schema.is !== 'text') return dice.below(2);
  const names = dice.one([words.own, words.foreign, words.foreign, words.reserved]);
  const name = dice.one(names[(dice.chance(0.9) && kindOf(path)) || dice.one(KINDS)[1]]);
  return dice.chance(0.35) ? name.toUpperCase() : name;
}

function valueAt(value: unknown, path: readonly string[]): unknown {
  return path.reduce((parent, key) => Object(parent)[key], value);
}

function withValue(parent: unknown, [key, ...rest]: readonly string[], value: unknown): unknown {
  if (key === undefined) return value;
  const child = withValue(valueAt(parent, [key]), rest, value);
  return Object.assign(/^\d$/.test(key) ? [] : {}, parent, { [key]: child });
}
