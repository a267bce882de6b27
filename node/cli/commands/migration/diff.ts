/** `diff`: compares the client-visible state of two clusters. */

import { renderJson } from '../../../../shared/formats/json.ts';
import type { KvEntry } from '../../../../shared/model/kv.ts';
import { isPlainObject } from '../../../../shared/model/schema.ts';
import { type ApiClient, createApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { printableLine } from '../../../cli-runtime/table.ts';
import { currentLedger } from '../../../migration/mirror/mirror.ts';
import { newlyUnsupported } from '../../../migration/plans/changes.ts';
import { withFreeNames } from '../../../migration/plans/free-names.ts';
import { unguarded } from '../../../migration/plans/key-plan.ts';
import { Origins, unrecordedIndexOf } from '../../../migration/plans/origins.ts';
import {
  GOSSIP_CHECK,
  GUARD_NODE,
  isOnlyServer,
  isPlaceholderCheck,
  MIRROR_META,
} from '../../../migration/plans/placeholder-node.ts';
import {
  type Contents,
  type Fields,
  type Items,
  itemsOf,
  KINDS,
  list,
} from '../../../migration/sources/contents.ts';
import { dnsAnswers, dnsServerOf } from '../../../migration/sources/dns-answers.ts';
import {
  ALL_PARTS,
  checkPermissions,
  contentsOf,
  MissingPermission,
  OBJECT_PARTS,
  oldSource,
  partsOf,
  type Source,
} from '../../../migration/sources/sources.ts';
import { CLIENT_FLAGS } from '../../client-command.ts';
import { command as defineCommand, text } from '../../command.ts';
import { OLD_FLAGS } from './old-flags.ts';

const { 'http-addr': _, ...NEW_FLAGS } = CLIENT_FLAGS;

export const command = defineCommand({
  synopsis: 'Shows the differences between two clusters',
  usage: `Usage: proconsul diff [options] OLD [NEW]

  Compares the catalog, service health, keys, DNS answers, ACLs, prepared queries,
  config entries and autopilot settings of two clusters. Servers, sessions and
  indexes are ignored. Without -only, so are the ACL objects that NEW created
  itself and the parts that need acl:write if a token lacks it. A note on standard
  error says what was left out.

  OLD and NEW are agent addresses. NEW defaults to CONSUL_HTTP_ADDR. OLD may also
  be a snapshot file from HashiCorp Consul.

  Exits with 0 if there are no differences, 2 if there are, and 1 on error.

      $ proconsul diff -old-token-file=old.token http://10.0.0.1:8500 http://10.0.1.1:8500
      - keys: app/flag
      ~ services: db1/postgres: Service.Port

  "-" marks items only in OLD, "+" items only in NEW, and "~" items that differ.
  "!" marks items and fields of OLD that import cannot copy.`,
  flags: {
    only: text(`Comma-separated parts to compare: ${[...ALL_PARTS, 'dns'].join(', ')}. Default: all.`),
    ...OLD_FLAGS,
    ...NEW_FLAGS,
  },
  maxArgs: 2,
  async run({ args, flags, io, isGiven }) {
    const [oldAt, newAt = io.env.CONSUL_HTTP_ADDR ?? '127.0.0.1:8500'] = args;
    if (oldAt === undefined) throw new Error('Missing OLD argument');
    const old = await oldSource(oldAt, flags, io);
    const given = Object.entries(flags).filter(([name]) => Object.hasOwn(NEW_FLAGS, name) && isGiven(name));
    const present = await createApiClient(new Map([...given, ['http-addr', newAt]]), io);
    const all = typeof old === 'string' ? ALL_PARTS : [...ALL_PARTS, 'dns' as const];
    const selected = partsOf(flags.only, all);
    const isForbidden = flags.only === '' && !(await mayReadSecrets({ OLD: old, NEW: present }, io));
    const parts = ALL_PARTS.filter(
      (part) => selected.includes(part) && !(isForbidden && OBJECT_PARTS.includes(part)),
    );
    let [there, here] = [await contentsOf(old, parts, 'OLD'), await contentsOf(present, parts, 'NEW')];
    if (flags.only === '' && !isForbidden) [there, here] = await withComparableAcls(there, here, present, io);
    const nowMs = io.clock.nowMs();
    const [oldItems, newItems] = [itemsOf(visible(there), nowMs), itemsOf(visible(here), nowMs)];
    const unsupported = newlyUnsupported(itemsOf(there, nowMs), itemsOf(here, nowMs));
    const lines = [...differences(oldItems, newItems), ...unsupported.map((line) => `! ${line}`)];
    if (selected.includes('dns') && typeof old !== 'string')
      lines.push(...(await dnsDifferences([old, oldAt], [present, newAt], flags.only !== '', io)));
    io.out(lines.join(''));
    return lines.length === 0 ? 0 : 2;
  },
});

async function mayReadSecrets(clusters: Readonly<Record<string, Source>>, io: CliIo): Promise<boolean> {
  for (const [label, cluster] of Object.entries(clusters))
    try {
      if (typeof cluster !== 'string') await checkPermissions(cluster, OBJECT_PARTS);
    } catch (error) {
      // Reading the cluster reports any other error.
      if (!(error instanceof MissingPermission)) continue;
      io.err(
        `ACLs, prepared queries, config entries and autopilot settings were not compared: the token for ${label} lacks acl:write\n`,
      );
      return false;
    }
  return true;
}

const ACL_FIELDS = {
  policies: 'policies',
  roles: 'roles',
  'auth methods': 'authMethods',
  'binding rules': 'bindingRules',
  tokens: 'tokens',
} as const;

/** Every cluster has ACL objects of its own, such as its management token. An import leaves them alone. */
async function withComparableAcls(
  old: Contents,
  present: Contents,
  client: ApiClient,
  io: CliIo,
): Promise<[Contents, Contents]> {
  if (old.tokens.length === 0 || present.tokens.length === 0) {
    io.err(`ACLs were not compared: they are disabled in ${old.tokens.length === 0 ? 'OLD' : 'NEW'}\n`);
    const none = Object.fromEntries(Object.values(ACL_FIELDS).map((field) => [field, []]));
    return [
      { ...old, ...none },
      { ...present, ...none },
    ];
  }
  const objectsOf = (each: Contents) => itemsOf({ ...each, keys: [], nodes: [] }, io.clock.nowMs());
  const [ledger, presents] = [await currentLedger(client), objectsOf(present)];
  const origins = new Origins(ledger, old, present, unrecordedIndexOf(objectsOf(old), presents, ledger));
  const { contents } = withFreeNames(old, present, origins);
  const olds = objectsOf(contents);
  const own = new Set<Fields>();
  const rest = Object.entries(ACL_FIELDS).map(([name, field]) => {
    const kind = name as keyof typeof ACL_FIELDS;
    for (const [key, item] of presents.of.get(kind) ?? [])
      if (!olds.of.get(kind)?.has(key) && origins.of(kind, item) === 'own') own.add(item.shown);
    return [field, present[field].filter((shown) => !own.has(shown))];
  });
  if (own.size > 0)
    io.err(`ACL objects that NEW created itself were not compared (see -only=acl): ${own.size}\n`);
  return [contents, { ...present, ...Object.fromEntries(rest) }];
}

/** Keeps only the node and check fields that clients rely on. The others vary with the agent version. */
function visible(contents: Contents): Contents {
  const others = contents.nodes.filter(
    (node) => !node.PeerName && !isOnlyServer(node) && node.Node !== GUARD_NODE,
  );
  const nodes = others.map((node) => {
    const { Address, Meta, Node } = node;
    const Services = list(node.Services).filter(({ Service }) => Service !== 'consul');
    const meta = Object.entries(isPlainObject(Meta) ? Meta : {}).filter(
      ([key]) => !key.startsWith('consul-') && key !== MIRROR_META,
    );
    const Checks = list(node.Checks).map(({ CheckID, Name, ServiceID, Status }) => ({
      CheckID: isPlaceholderCheck({ CheckID }) ? GOSSIP_CHECK : CheckID,
      Name,
      ServiceID,
      Status,
    }));
    Checks.sort((a, b) => (String(a.CheckID) < String(b.CheckID) ? -1 : 1));
    return { Node, Address, Meta: Object.fromEntries(meta), Services, Checks };
  });
  const keys = contents.keys.flatMap((key) => unguarded({ Flags: 0, ...key } as Fields & KvEntry) ?? []);
  return { ...contents, keys, nodes };
}

function differences(old: Items, present: Items): string[] {
  return KINDS.flatMap((kind) => {
    const olds = old.of.get(kind) ?? new Map();
    const presents = present.of.get(kind) ?? new Map();
    const lines: string[] = [];
    for (const [key, { name, text: oldText, value }] of olds) {
      const there = presents.get(key);
      if (there === undefined) lines.push(printableLine(`- ${kind}: ${name}`));
      else if (there.text !== oldText)
        lines.push(printableLine(`~ ${kind}: ${name}: ${differing(value, there.value).join(', ')}`));
    }
    for (const [key, { name }] of presents)
      if (!olds.has(key)) lines.push(printableLine(`+ ${kind}: ${name}`));
    return lines;
  });
}

/** Returns field names only, since values may be secret. */
function differing(a: Fields, b: Fields): string[] {
  return [...new Set([...Object.keys(a), ...Object.keys(b)])].flatMap((name) => {
    const [one, other] = [a[name], b[name]];
    if (isPlainObject(one) && isPlainObject(other))
      return differing(one, other).map((inner) => `${name}.${inner}`);
    return renderJson(one, false) === renderJson(other, false) ? [] : [name];
  });
}

type AgentConnection = readonly [client: ApiClient, at: string];

/** @param isRequired whether it is an error if DNS cannot be compared from this machine */
async function dnsDifferences(
  old: AgentConnection,
  present: AgentConnection,
  isRequired: boolean,
  io: CliIo,
): Promise<string[]> {
  const [oldServer, newServer] = [await dnsServerOf(...old), await dnsServerOf(...present)];
  if (oldServer === undefined || newServer === undefined) {
    const [, at] = oldServer === undefined ? old : present;
    const message = `DNS was not compared: the agent at ${at} serves it only on the loopback address of another machine`;
    if (isRequired) throw new Error(message);
    io.err(`${message}\n`);
    return [];
  }
  const namesAt = async ([client]: AgentConnection) =>
    Object.keys(await client.get<object>('/v1/catalog/services'));
  const names = new Set([...(await namesAt(old)), ...(await namesAt(present))]);
  names.delete('consul');
  const [before, now] = [
    await dnsAnswers(oldServer, [...names], io),
    await dnsAnswers(newServer, [...names], io),
  ];
  return [...before].flatMap(([question, answer]) =>
    answer === now.get(question)
      ? []
      : [printableLine(`~ DNS: ${question}: ${answer} → ${now.get(question)}`)],
  );
}
