/** Changes and reads a cluster's ACL objects, intentions, config entries and queries, without the importer's code. */

import { generateKeyPairSync } from 'node:crypto';
import type { Dice } from '../../fuzz/dice.ts';

// biome-ignore lint/suspicious/noExplicitAny: the objects differ between kinds and between Consul's releases
type Json = any;
/** Sends a request with a management token. `path` is relative to `/v1/`. */
export type Call = (path: string, body?: unknown, method?: string) => Promise<Json>;

const KEY = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
  type: 'spki',
  format: 'pem',
});
const CONFIG_KINDS = ['service-defaults', 'service-resolver'];
const RESERVED = '00000000-';

export const KINDS = {
  policy: { list: 'acl/policies', path: 'acl/policy', id: 'ID' },
  role: { list: 'acl/roles', path: 'acl/role', id: 'ID' },
  method: { list: 'acl/auth-methods', path: 'acl/auth-method', id: 'Name' },
  rule: { list: 'acl/binding-rules', path: 'acl/binding-rule', id: 'ID' },
  token: { list: 'acl/tokens', path: 'acl/token', id: 'AccessorID' },
  query: { list: 'query', path: 'query', id: 'ID' },
} as const;
export type Kind = keyof typeof KINDS;

/** Every object by kind and ID. Links are IDs, so a link to a namesake is a difference. */
export async function objectsOf(call: Call): Promise<Record<string, unknown>> {
  const objects: Record<string, unknown> = {};
  for (const [kind, { id, list, path }] of Object.entries(KINDS))
    for (const entry of (await call(list)) ?? []) {
      if (kind === 'policy' && entry.ID.startsWith(RESERVED)) continue;
      const whole = kind === 'query' ? entry : await call(`${path}/${entry[id]}`);
      const ids = (links?: Json[]) => links?.map(({ ID }) => ID).sort();
      objects[`${kind}/${entry[id]}`] = plain({
        ...whole,
        Policies: ids(whole.Policies),
        Roles: ids(whole.Roles),
        ExpirationTime: Date.parse(whole.ExpirationTime),
      });
    }
  for (const kind of CONFIG_KINDS)
    for (const entry of await call(`config/${kind}`)) objects[`config/${kind}/${entry.Name}`] = plain(entry);
  for (const { Action, Description, DestinationName, SourceName } of await call('connect/intentions'))
    objects[`intention/${SourceName}/${DestinationName}`] = plain({ Action, Description });
  return objects;
}

/** Without empty values, and without the fields that each cluster computes. */
function plain(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value || undefined;
  const entries = Object.entries(value)
    .filter(([name]) => !['CreateIndex', 'CreateTime', 'Hash', 'ModifyIndex', 'RaftIndex'].includes(name))
    .map(([name, inner]) => [name, plain(inner)])
    .filter(([, inner]) => inner !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** Makes random changes to the objects whose names or descriptions start with its prefix. */
export class Editor {
  readonly #call: Call;
  readonly #dice: Dice;
  readonly #prefix: string;
  #count = 0;

  constructor(call: Call, dice: Dice, prefix: string) {
    this.#call = call;
    this.#dice = dice;
    this.#prefix = prefix;
  }

  async createEachKind(): Promise<void> {
    for (const kind of Object.keys(KINDS) as Kind[]) await this.#create(kind);
    await this.#setConfig();
    await this.#addIntention();
  }

  async deleteEachKind(): Promise<void> {
    for (const kind of (Object.keys(KINDS) as Kind[]).reverse()) await this.#delete(kind);
    await this.#deleteConfig();
    await this.#deleteIntention();
  }

  /** Makes one change of each sort, in random order. */
  async *changes(): AsyncGenerator<void> {
    const changes = [
      ...(Object.keys(KINDS) as Kind[]).flatMap((kind) => [
        () => this.#create(kind),
        () => this.#update(kind),
        () => this.#recreate(kind),
        () => this.#dice.chance(0.7) && this.#delete(kind),
      ]),
      ...(['policy', 'role', 'query'] as const).map((kind) => () => this.#swapNames(kind)),
      ...[1, 2].flatMap(() => [() => this.#setConfig(), () => this.#addIntention()]),
      () => this.#deleteConfig(),
      () => this.#deleteIntention(),
    ];
    while (changes.length > 0) {
      await changes.splice(this.#dice.below(changes.length), 1)[0]?.();
      yield;
    }
  }

  #name(): string {
    return `${this.#prefix}${++this.#count}`;
  }

  async #all(kind: Kind): Promise<Json[]> {
    const all: Json[] = (await this.#call(KINDS[kind].list)) ?? [];
    // Lists are ordered by random IDs.
    return all
      .filter((each) => (each.Description ?? each.Service.Service).startsWith(this.#prefix))
      .sort((a, b) => a.CreateIndex - b.CreateIndex);
  }

  async #contentOf(kind: Kind) {
    const [dice, Description] = [this.#dice, this.#name()];
    const some = async (linked: Kind) =>
      (await this.#all(linked)).filter(() => dice.chance(0.5)).map(({ ID }) => ({ ID }));
    switch (kind) {
      case 'policy':
        return { Description, Rules: `key_prefix "${Description}" { policy = "read" }` };
      case 'role':
        return {
          Description,
          Policies: await some('policy'),
          ServiceIdentities: [{ ServiceName: Description }],
        };
      case 'method':
        return {
          Description,
          Type: 'jwt',
          Config: { JWTValidationPubKeys: [KEY], BoundIssuer: Description },
        };
      case 'rule':
        return { Description, BindType: dice.one(['service', 'role']), BindName: Description };
      case 'token':
        return { Description, Policies: await some('policy'), Roles: await some('role') };
      default:
        return { Service: { Service: Description, OnlyPassing: dice.chance(0.5) } };
    }
  }

  async #create(kind: Kind, kept: object = {}): Promise<void> {
    const dice = this.#dice;
    if (kind === 'rule' && (await this.#all('method')).length === 0) await this.#create('method');
    const identity =
      kind === 'rule'
        ? { AuthMethod: dice.one(await this.#all('method')).Name }
        : kind === 'token'
          ? dice.chance(0.3) && { ExpirationTTL: '1h' }
          : { Name: this.#name() };
    const body = { ...(await this.#contentOf(kind)), ...identity, ...kept };
    await this.#call(KINDS[kind].path, body, kind === 'query' ? 'POST' : 'PUT');
  }

  async #update(kind: Kind, target?: Json, Name?: string): Promise<void> {
    const { id, path } = KINDS[kind];
    const object = target ?? this.#dice.one(await this.#all(kind));
    if (object === undefined) return;
    const isRenamed = id === 'ID' && object.Name !== undefined && this.#dice.chance(0.5);
    const { AuthMethod, ExpirationTime } = object;
    const identity = { Name: Name ?? (isRenamed ? this.#name() : object.Name), AuthMethod, ExpirationTime };
    await this.#call(`${path}/${object[id]}`, { ...(await this.#contentOf(kind)), ...identity });
  }

  /** @returns the deleted object */
  async #delete(kind: Kind) {
    const { id, path } = KINDS[kind];
    const entry = this.#dice.one(await this.#all(kind));
    if (entry === undefined) return undefined;
    const object = await this.#call(`${path}/${entry[id]}`);
    await this.#call(`${path}/${entry[id]}`, {}, 'DELETE');
    return kind === 'query' ? entry : object;
  }

  /** The new object has the old one's name, accessor or secret. */
  async #recreate(kind: Kind): Promise<void> {
    const old = await this.#delete(kind);
    const field = kind === 'token' ? this.#dice.one(['AccessorID', 'SecretID']) : 'Name';
    await this.#create(kind, old?.[field] && { [field]: old[field] });
  }

  async #swapNames(kind: Kind): Promise<void> {
    const [a, b] = await this.#all(kind);
    if (b === undefined) return;
    await this.#update(kind, a, this.#name());
    await this.#update(kind, b, a.Name);
    await this.#update(kind, a, b.Name);
  }

  async #setConfig(): Promise<void> {
    const Kind = this.#dice.one(CONFIG_KINDS);
    const content =
      Kind === 'service-defaults'
        ? { ExternalSNI: this.#name() }
        : { ConnectTimeout: `${1 + this.#dice.below(50)}s` };
    await this.#call('config', { Kind, Name: `${this.#prefix}${Kind}-${this.#dice.below(3)}`, ...content });
  }

  async #deleteConfig(): Promise<void> {
    const all = (await Promise.all(CONFIG_KINDS.map((kind) => this.#call(`config/${kind}`)))).flat();
    const entry = this.#dice.one(all.filter(({ Name }) => Name.startsWith(this.#prefix)));
    if (entry !== undefined) await this.#call(`config/${entry.Kind}/${entry.Name}`, {}, 'DELETE');
  }

  async #addIntention(): Promise<void> {
    const DestinationName = `${this.#prefix}destination-${this.#dice.below(3)}`;
    const intention = {
      SourceName: this.#name(),
      DestinationName,
      Action: this.#dice.one(['allow', 'deny']),
    };
    await this.#call('connect/intentions', intention, 'POST');
  }

  async #deleteIntention(): Promise<void> {
    const all: Json[] = await this.#call('connect/intentions');
    const intention = this.#dice.one(all.filter(({ SourceName }) => SourceName.startsWith(this.#prefix)));
    if (intention !== undefined) await this.#call(`connect/intentions/${intention.ID}`, {}, 'DELETE');
  }
}
