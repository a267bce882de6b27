/**
 * Address templates, which Consul accepts in place of any address and resolves at startup:
 * `{{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`.
 *
 * A pipeline passes a list of addresses as the last argument of each call. `attr` and `join` convert the list
 * to a string.
 */

import { isIPv4 } from 'node:net';
import { messageOf } from '../../shared/errors.ts';
import { formatIp, parseIp } from '../../shared/formats/ip.ts';
import { SchemaError } from '../../shared/model/read-tree.ts';
import { type Interfaces, inNetworks } from './addresses.ts';
import type { NamedAddress } from './carrierless-interfaces.ts';

export interface HostNetwork {
  readonly interfaces: Interfaces;
  /** Name of the interface that carries the default route. */
  readonly defaultInterface?: string | undefined;
  /** The addresses of interfaces without a carrier, for a template that matches no other. */
  readonly carrierless?: () => readonly NamedAddress[];
  readonly warn?: (message: string) => void;
}

interface Scope extends Pick<HostNetwork, 'defaultInterface'> {
  readonly addresses: readonly InterfaceAddress[];
}

/** An interface address, stored as an integer for arithmetic. */
interface InterfaceAddress {
  readonly name: string;
  readonly isLoopback: boolean;
  readonly isV4: boolean;
  readonly value: bigint;
  readonly prefixBits: number;
}

type Value = string | readonly InterfaceAddress[];

const TEMPLATE = /(?:\s*\{\{-(?=\s)|\{\{)(.*?)(?:\s-\}\}\s*|\}\}|$)/gs;
const LIST_ITEM = new RegExp(`(?:${TEMPLATE.source}|\\S)+`, 'gs');
const NAMES_INTERFACE = /GetInterfaceIP|include\s+["`]name/;

/**
 * Replaces each template in `text` with its result, or with '' if no address matches.
 *
 * @param isList whether whitespace separates several addresses
 * @throws ShapeError naming the invalid template and the reason
 */
export function expandTemplates(text: string, host: HostNetwork, isList = false): string {
  if (isList) return text.replace(LIST_ITEM, (item) => expandAddress(item, host, () => true));
  // An agent that bound or advertised an idle bridge by accident would stay unreachable.
  return expandAddress(text, host, (template) => NAMES_INTERFACE.test(template));
}

function expandAddress(
  text: string,
  host: HostNetwork,
  mayLackCarrier: (template: string) => boolean,
): string {
  if (!text.includes('{{')) return text;
  // Several templates for one address are alternatives, of which one has to match.
  const unmatched = text.replace(TEMPLATE, '');
  const addresses = allOf(host);
  const usual = expand(text, { ...host, addresses });
  if (usual !== unmatched) return usual;
  const others = (host.carrierless?.() ?? []).map((each) => interfaceAddress(each, false));
  const eligible = text.replace(TEMPLATE, (template) => (mayLackCarrier(template) ? template : ''));
  const wider = expand(eligible, { ...host, addresses: [...addresses, ...others] });
  if (wider === unmatched) host.warn?.(`address template ${text.trim()} matches no address`);
  // Without a name or network, the intended interface may only lack its address so far.
  else if (!/GetInterfaceIP|include\s+["`](name|network|address)/.test(text))
    host.warn?.(
      `address template ${text.trim()} matches only ${wider.trim()}, whose interface has no carrier`,
    );
  return wider;
}

function expand(text: string, host: Scope): string {
  return text.replace(TEMPLATE, (whole, expression: string) => {
    try {
      if (!whole.trimEnd().endsWith('}}')) throw new Error('}} is missing');
      const value = evaluate(tokensOf(expression), host);
      if (typeof value === 'string') return value;
      throw new Error('the result is a list: end it with attr "address" or join "address" " "');
    } catch (error) {
      throw new SchemaError(`address template {{${expression}}}: ${messageOf(error)}`);
    }
  });
}

type Token = { readonly kind: 'word' | 'text' | '|' | '(' | ')'; readonly text: string };

function tokensOf(expression: string): Token[] {
  const tokens: Token[] = [];
  const pattern = /\s+|("(?:[^"\\]|\\.)*")|`([^`]*)`|([|()])|([\w.+-]+)|(.)/gsy;
  for (const [, quoted, raw, sign, word, unexpected] of expression.matchAll(pattern)) {
    if (unexpected !== undefined) throw new Error(`unexpected ${unexpected}`);
    if (quoted !== undefined) tokens.push({ kind: 'text', text: String(JSON.parse(quoted)) });
    else if (raw !== undefined) tokens.push({ kind: 'text', text: raw });
    else if (sign !== undefined) tokens.push({ kind: sign as '|', text: sign });
    else if (word !== undefined) tokens.push({ kind: 'word', text: word });
  }
  return tokens;
}

/** Consumes and evaluates one pipeline, up to the end of `tokens` or a closing parenthesis. */
function evaluate(tokens: Token[], host: Scope): Value {
  let piped: Value[] = [];
  while (true) {
    const values: Value[] = [];
    let name: string | undefined;
    while (tokens[0] !== undefined && tokens[0].kind !== '|' && tokens[0].kind !== ')') {
      const { kind, text } = tokens.shift() as Token;
      const isCalled = kind === 'word' && name === undefined && values.length === 0 && text !== '.';
      if (isCalled) name = text;
      else if (kind === '(') {
        values.push(evaluate(tokens, host));
        if (tokens.shift()?.kind !== ')') throw new Error('a ) is missing');
      } else values.push(kind === 'text' || /^[+-]?\d+$/.test(text) ? text : call(text, [], host));
    }
    const result = name === undefined ? values[0] : call(name, [...values, ...piped], host);
    if (result === undefined) throw new Error('missing function or value');
    if (tokens[0]?.kind !== '|') return result;
    tokens.shift();
    piped = [result];
  }
}

function call(name: string, given: readonly Value[], host: Scope): Value {
  const called = FUNCTIONS[name];
  if (called === undefined)
    throw new Error(`unknown function ${name}: use ${Object.keys(FUNCTIONS).slice(1).join(', ')}`);
  const list = typeof given.at(-1) === 'object' ? (given.at(-1) as readonly InterfaceAddress[]) : undefined;
  const words = given.filter((value) => typeof value === 'string');
  const { arity, isFilter } = called;
  if (
    words.length !== arity ||
    (list !== undefined) !== isFilter ||
    given.length !== arity + Number(isFilter)
  )
    throw new Error(
      `${name} takes ${arity} argument${arity === 1 ? '' : 's'}${isFilter ? ' and a list' : ''}`,
    );
  return called.run(list ?? host.addresses, host, ...words);
}

interface TemplateFunction {
  /** Number of string arguments. */
  readonly arity: number;
  /** A filter also takes an address list. Other functions start from all host addresses. */
  readonly isFilter: boolean;
  readonly run: (list: readonly InterfaceAddress[], host: Scope, a?: string, b?: string) => Value;
}

const source = (takes: number, run: TemplateFunction['run']): TemplateFunction => ({
  arity: takes,
  isFilter: false,
  run,
});
const filter = (takes: number, run: TemplateFunction['run']): TemplateFunction => ({
  arity: takes,
  isFilter: true,
  run,
});
const textOf = (list: readonly InterfaceAddress[]) => list.map(addressOf).join(' ');

const FUNCTIONS: Readonly<Record<string, TemplateFunction>> = {
  '.': source(0, (all) => all),
  GetAllInterfaces: source(0, (all) => all),
  GetDefaultInterfaces: source(0, (all, { defaultInterface }) => {
    if (defaultInterface === undefined) throw new Error('No default interface found');
    return all.filter(({ name }) => name === defaultInterface);
  }),
  GetPrivateInterfaces: source(0, (all, host) => usable(all, host).filter(isPrivate)),
  GetPublicInterfaces: source(0, (all, host) => usable(all, host).filter((each) => !isPrivate(each))),
  GetPrivateIP: source(0, (all, host) => textOf(usable(all, host).filter(isPrivate).slice(0, 1))),
  GetPrivateIPs: source(0, (all) => textOf(sorted(all.filter(isForwardable).filter(isPrivate), 'type,size'))),
  GetPublicIP: source(0, (all, host) =>
    textOf(
      usable(all, host)
        .filter((each) => !isPrivate(each))
        .slice(0, 1),
    ),
  ),
  GetPublicIPs: source(0, (all) => textOf(sorted(all, 'type,size').filter((each) => !isPrivate(each)))),
  GetInterfaceIP: source(1, (all, _, name = '') => {
    const own = all.filter(isForwardable).filter(selector('name', name));
    return textOf(sorted(own, 'type,size').slice(0, 1));
  }),
  GetInterfaceIPs: source(1, (all, _, name = '') =>
    textOf(sorted(all.filter(selector('name', name)), 'type,size')),
  ),
  include: filter(2, (list, _, by = '', what = '') => list.filter(selector(by, what))),
  exclude: filter(2, (list, _, by = '', what = '') => {
    const matches = selector(by, what);
    return list.filter((each) => !matches(each));
  }),
  sort: filter(1, (list, { defaultInterface }, order = '') => sorted(list, order, defaultInterface)),
  unique: filter(1, (list, _, by = '') => {
    const of = attribute(by === 'address' ? 'string' : by);
    return list.filter((each, i) => i === 0 || of(each) !== of(list[i - 1] as InterfaceAddress));
  }),
  limit: filter(1, (list, _, count) => list.slice(0, parseInteger(count))),
  offset: filter(1, (list, _, count) => {
    const from = parseInteger(count);
    if (Math.abs(from) > list.length) throw new Error(`offset ${from} is past the ${list.length} addresses`);
    return list.slice(from);
  }),
  math: filter(2, (list, _, operation = '', value = '') =>
    list.map((each) => applyMath(each, operation, value)),
  ),
  attr: filter(1, (list, _, name = '') => list.slice(0, 1).map(attribute(name)).join('')),
  join: filter(2, (list, _, name = '', separator) => list.map(attribute(name)).join(separator)),
};

function allOf({ interfaces }: HostNetwork): InterfaceAddress[] {
  return Object.entries(interfaces).flatMap(([name, list]) =>
    (list ?? []).map(({ address, internal, cidr }) => {
      const prefixBits = Number(cidr?.split('/')[1] ?? (isIPv4(address) ? 32 : 128));
      return interfaceAddress({ name, address, prefixBits }, internal);
    }),
  );
}

function interfaceAddress(
  { address, name, prefixBits }: NamedAddress,
  isLoopback: boolean,
): InterfaceAddress {
  const value = numberOf(parseIp(address) ?? new Uint8Array(4));
  return { name, isLoopback, isV4: isIPv4(address), value, prefixBits };
}

/** Forwardable addresses in order of preference. */
const usable = (all: readonly InterfaceAddress[], { defaultInterface }: Scope) =>
  sorted(all.filter(isForwardable), 'default,type,size', defaultInterface);

const NETWORKS: Readonly<Record<string, readonly string[]>> = {
  1918: ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'],
  3927: ['169.254.0.0/16'],
  4193: ['fc00::/7'],
  6598: ['100.64.0.0/10'],
};
/** Special-purpose networks that RFC 6890 marks as not forwardable. */
const NON_FORWARDABLE = [
  ...['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '192.0.0.0/24', '192.0.2.0/24', '198.51.100.0/24'],
  ...[
    '203.0.113.0/24',
    '240.0.0.0/4',
    '::/127',

    '2001:db8::/32',
    '2001:10::/28',
    'fe80::/10',
  ],
];
const SPECIAL = [
  ...NON_FORWARDABLE,
  ...Object.values(NETWORKS).flat(),
  ...['192.88.99.0/24', '198.18.0.0/15', '64:ff9b::/96', '100::/64', '2001::/23', '2002::/16'],
];
const isNonForwardable = inNetworks(NON_FORWARDABLE);
const isSpecial = inNetworks(SPECIAL);
const isLinkLocal = inNetworks(['169.254.0.0/16', 'fe80::/10']);
const isForwardable = (found: InterfaceAddress) => !isNonForwardable(addressOf(found));
const isPrivate = (found: InterfaceAddress) => isSpecial(addressOf(found));

const FLAGS: Readonly<Record<string, (found: InterfaceAddress) => boolean>> = {
  up: () => true,
  down: () => false,
  loopback: ({ isLoopback }) => isLoopback,
  forwardable: isForwardable,
  'global unicast': (found) => !found.isLoopback && !isLinkLocal(addressOf(found)),
  'link-local unicast': (found) => isLinkLocal(addressOf(found)),
};

/** @param what one value, or alternatives separated by `|` */
function selector(by: string, what: string): (found: InterfaceAddress) => boolean {
  const each = what.split('|');
  switch (by.toLowerCase()) {
    case 'address':
      return (found) => new RegExp(what).test(addressOf(found));
    case 'name':
      return (found) => new RegExp(what).test(found.name);
    case 'network': {
      const isInside = inNetworks(each);
      return (found) => isInside(addressOf(found));
    }
    case 'rfc':
    case 'rfcs': {
      const isInside = inNetworks(
        each.flatMap((rfc) => (rfc === '6890' ? SPECIAL : lookUp(NETWORKS, rfc, 'RFC'))),
      );
      return (found) => isInside(addressOf(found));
    }
    case 'size':
      return ({ prefixBits }) => prefixBits === parseInteger(what);
    case 'type': {
      const types = each.map((type) =>
        lookUp({ ip: 'IP', ipv4: 'IPv4', ipv6: 'IPv6' }, type.toLowerCase(), 'type'),
      );
      return (found) => types.includes('IP') || types.includes(attribute('type')(found));
    }
    case 'flag':
    case 'flags': {
      const flags = each.map((flag) => lookUp(FLAGS, flag.toLowerCase(), 'flag'));
      return (found) => flags.some((holds) => holds(found));
    }
    default:
      throw new Error(`unknown selector ${by}: use address, flags, name, network, rfc, size or type`);
  }
}

const ORDERS: Readonly<
  Record<string, (a: InterfaceAddress, b: InterfaceAddress, defaultInterface?: string) => number>
> = {
  address: (a, b) => Number(b.isV4) - Number(a.isV4) || Number(a.value > b.value) - Number(a.value < b.value),
  default: (a, b, name) => Number(b.name === name) - Number(a.name === name),
  name: (a, b) => Number(a.name > b.name) - Number(a.name < b.name),
  private: (a, b) => Number(isPrivate(b)) - Number(isPrivate(a)),
  size: (a, b) => Number(b.isV4) - Number(a.isV4) || a.prefixBits - b.prefixBits,
  type: (a, b) => Number(b.isV4) - Number(a.isV4),
};

/** @param order comma-separated sort keys, most significant first; a `-` prefix reverses a key */
function sorted(
  list: readonly InterfaceAddress[],
  order: string,
  defaultInterface?: string,
): InterfaceAddress[] {
  const orders = order.split(',').map((each) => {
    const [, sign, name = ''] = /^\s*([+-]?)(.*?)\s*$/.exec(each) ?? [];
    const compare = lookUp(ORDERS, name.toLowerCase(), 'order');
    return (a: InterfaceAddress, b: InterfaceAddress) =>
      (sign === '-' ? -1 : 1) * compare(a, b, defaultInterface);
  });
  return list.toSorted((a, b) => orders.reduce((sum, compare) => sum || compare(a, b), 0));
}

const ATTRIBUTES: Readonly<Record<string, (found: InterfaceAddress) => string>> = {
  address: addressOf,
  host: addressOf,
  name: ({ name }) => name,
  type: ({ isV4 }) => (isV4 ? 'IPv4' : 'IPv6'),
  string: (found) =>
    found.prefixBits === widthOf(found) ? addressOf(found) : `${addressOf(found)}/${found.prefixBits}`,
  network: (found) => addressOf({ ...found, value: firstOf(found) }),
  broadcast: (found) => addressOf({ ...found, value: lastOf(found) }),
  first_usable: (found) => addressOf({ ...found, value: firstOf(found) + edge(found) }),
  last_usable: (found) => addressOf({ ...found, value: lastOf(found) - edge(found) }),
  netmask: (found) => addressOf({ ...found, value: (1n << BigInt(widthOf(found))) - sizeOf(found) }),
  mask_bits: ({ prefixBits }) => String(prefixBits),
  size: (found) => String(sizeOf(found)),
};

const attribute = (name: string) => lookUp(ATTRIBUTES, name.toLowerCase(), 'attribute');

function applyMath(found: InterfaceAddress, operation: string, text: string): InterfaceAddress {
  const value = BigInt(parseInteger(text));
  const wrap = (of: bigint, size: bigint) => ((of % size) + size) % size;
  switch (operation) {
    case 'address':
      return { ...found, value: wrap(found.value + value, 1n << BigInt(widthOf(found))) };
    case 'network':
      return { ...found, value: firstOf(found) + wrap(value, sizeOf(found)) };
    case 'mask': {
      const masked = { ...found, prefixBits: Number(value) };
      return { ...masked, value: firstOf(masked), prefixBits: Math.min(found.prefixBits, masked.prefixBits) };
    }
    default:
      throw new Error(`unknown math operation ${operation}: use address, network or mask`);
  }
}

const widthOf = ({ isV4 }: InterfaceAddress) => (isV4 ? 32 : 128);
const sizeOf = (found: InterfaceAddress) => 1n << BigInt(widthOf(found) - found.prefixBits);
const firstOf = (found: InterfaceAddress) => found.value - (found.value % sizeOf(found));
const lastOf = (found: InterfaceAddress) => firstOf(found) + sizeOf(found) - 1n;
/** IPv4 networks with more than two addresses reserve the first and the last. */
const edge = (found: InterfaceAddress) => (found.isV4 && found.prefixBits < 31 ? 1n : 0n);

function addressOf(found: InterfaceAddress): string {
  const hex = found.value.toString(16).padStart(widthOf(found) / 4, '0');
  return formatIp(Uint8Array.from(Buffer.from(hex, 'hex')));
}

const numberOf = (bytes: Uint8Array) => BigInt(`0x${Buffer.from(bytes).toString('hex')}`);

function parseInteger(text = ''): number {
  if (!/^[+-]?\d{1,9}$/.test(text)) throw new Error(`${JSON.stringify(text)} is not an integer`);
  return Number(text);
}

function lookUp<T>(table: Readonly<Record<string, T>>, name: string, what: string): T {
  const found = Object.hasOwn(table, name) ? table[name] : undefined;
  if (found === undefined) throw new Error(`unknown ${what} ${name}: use ${Object.keys(table).join(', ')}`);
  return found;
}
