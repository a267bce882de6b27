/** The kinds of settings: what may be said of one, and what is made of the texts and numbers that users write. */

import { isIP } from 'node:net';
import { nameFromText } from '../../shared/dns/name.ts';
import { messageOf } from '../../shared/errors.ts';
import { keyOf } from '../../shared/model/read-tree.ts';
import * as shape from '../../shared/model/shape.ts';
import {
  type Fields,
  made,
  type Notes,
  type Shape,
  type StructShape,
  unused,
} from '../../shared/model/shape.ts';
import { expandTemplates, type HostNetwork } from './address-templates.ts';
import { inNetworks } from './addresses.ts';
import { readDiscovery } from './discovery.ts';

/** What is said of a setting beside what every field may say. */
export interface SettingNotes extends Notes {
  /** The flag of `agent` that sets it; its help is the description. */
  readonly flag?: string;
  /** The default of servers, and that of `-dev`, where they differ. */
  readonly server?: string | number | boolean;
  readonly dev?: string | number | boolean;
  /** Its name in `DebugConfig` of `/v1/agent/self`. */
  readonly self?: string;
  /** Shown to whoever sets it. */
  readonly warning?: string;
  /** What it would protect if it were built. As it isn't, an agent that is told to do so does not start. */
  readonly promises?: string;
}

/** What settings are made from beside what the user wrote. */
export interface HostFacts extends HostNetwork {
  readonly hostname: string;
  /** Why the path cannot be a data directory, in Consul's sentence; one that does not exist yet is fine. */
  readonly dataDirProblem?: (path: string) => string | undefined;
}

type Kind<T> = (doc: string, notes?: SettingNotes) => Shape<T>;
export const text: Kind<string> = shape.text;
export const bool: Kind<boolean> = shape.bool;
export const int: Kind<number> = shape.int;
export const float: Kind<number> = shape.float;
export const durationMs: Kind<number> = shape.durationMs;
export const listOf: <T>(of: Shape<T>, doc: string, notes?: SettingNotes) => Shape<T[]> = shape.listOf;
export const texts: Kind<string[]> = (doc, notes) => listOf(shape.text(), doc, notes);
export const textMap: Kind<Record<string, string>> = (doc, notes) => shape.mapOf(shape.text(), doc, notes);

/** Refuses what `problem` finds wrong, in its words. */
export function checked<T>(
  field: Shape<T>,
  problem: (given: T, key: string) => string | false | undefined,
): Shape<T> {
  return made(field, (given, _, key) => {
    const found = problem(given, key);
    if (typeof found === 'string') throw new Error(found);
    return given;
  });
}

/** A domain, brought into the form in which names are compared. */
export const zone = (field: Shape<string>, settled: (given: string) => string): Shape<string> =>
  checked(made(field, settled), (given, key) => {
    const isName = ['', '.'].includes(given) || nameFromText(`hostmaster.${given}`) !== undefined;
    return !isName && `${key}: ${JSON.stringify(given)} is not a valid DNS domain`;
  });

/** One header that HTTP does not allow, and no request could be answered. */
export function headerProblem(given: Readonly<Record<string, string>>, key: string): string | undefined {
  // An import would load all that the module passes on.
  const { validateHeaderName, validateHeaderValue } = process.getBuiltinModule('node:http');
  try {
    for (const [name, value] of Object.entries(given)) {
      validateHeaderName(name);
      validateHeaderValue(name, value);
    }
    return undefined;
  } catch (error) {
    return `${key}: ${messageOf(error)}`;
  }
}

/** One of the `known` words, which others are refused with. */
export const word = <const Word extends string>(
  doc: string,
  refusal: string,
  notes: SettingNotes & { readonly known: readonly Word[] },
) =>
  checked(
    text(doc, notes) as Shape as Shape<Word>,
    (given) => !notes.known.includes(given) && `${refusal} ${JSON.stringify(given)}`,
  );

export const lowerCase = (field: Shape<string>) => made(field, (given) => given.toLowerCase());

/** 0 stands for the default too. */
export const orDefault = (field: Shape<number>) =>
  made(field, (given) => given || Number(field.notes.default));

/** Several addresses, separated by blanks; each may be a template. */
export const addresses: Kind<string[]> = (doc, notes) =>
  made(text(doc, notes), (given, host: HostFacts, key) => {
    const found = expandTemplates(given, host).split(/\s+/).filter(Boolean);
    const odd = found.find((each) => !each.startsWith('unix://') && isIP(each.replace(/^\[|\]$/g, '')) === 0);
    if (odd !== undefined) throw new Error(`${key}: invalid ip address: ${odd}`);
    return found;
  });

export const noSockets = (field: Shape<string[]>, name: string) =>
  checked(
    field,
    (given) => given.some((each) => each.startsWith('unix:')) && `${name} cannot be a unix socket`,
  );

export const address: Kind<string> = (doc, notes) =>
  made(text(doc, notes), (given, host: HostFacts) => expandTemplates(given, host));

/** Whom to join. What a template finds may be several. */
export const joinAddresses: Kind<string[]> = (doc, notes) =>
  made(texts(doc, notes), (given, host: HostFacts, key) =>
    given.flatMap((each) => {
      const expanded = expandTemplates(each, host);
      try {
        if (readDiscovery(expanded) !== undefined) return expanded;
      } catch (error) {
        throw new Error(`${key}: ${messageOf(error)}`);
      }
      return expanded === each ? each : expanded.split(/\s+/).filter(Boolean);
    }),
  );

/** Of this machine, or −1 for off. */
export const port = (doc: string, fallback: number, notes: SettingNotes = {}) =>
  made(int(doc, { default: fallback, ...notes }), (given, _, key) => {
    if (given > 65_535) throw new Error(`${key}: invalid port: ${given}`);
    return given <= 0 ? -1 : given;
  });

/** In CIDR notation. */
export const networks: Kind<string[]> = (doc, notes) =>
  checked(texts(doc, notes), (given, key) => {
    try {
      inNetworks(given);
      return undefined;
    } catch (error) {
      return `${key}: ${messageOf(error)}`;
    }
  });

/** Where metrics go: `host:port`, `[v6]:port` or `:port` of this machine; undefined for nowhere. */
export const collector = (doc: string, notes: SettingNotes) =>
  made(text(doc, notes), (given, _, key) => {
    if (given === '') return undefined;
    const [, v6, host = v6, port] = /^(?:\[([^\]]+)\]|([^:]*)):(\d{1,5})$/.exec(given) ?? [];
    if (host === undefined || !(Number(port) > 0 && Number(port) <= 65_535))
      throw new Error(`${key}: invalid address: ${JSON.stringify(given)}, want host:port`);
    return { host: host === '' ? 'localhost' : host, port: Number(port) };
  });

/** The address that the pools listen on. */
export function bindProblem(given: string): string | undefined {
  if (given === '') return 'bind_addr cannot be empty';
  if (given.startsWith('unix://')) return 'bind_addr cannot be a unix socket';
  if (/\s/.test(given))
    return "bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' instead.";
  return isIP(given) === 0 ? 'bind_addr must be an ip address' : undefined;
}

/** As `CaConfiguration.Config` has them. */
const CA_KEYS = ['ClusterID', 'IntermediateCertTTL', 'LeafCertTTL', 'RootCertTTL'];

/** What an authority is made with, under the names of the API. */
export const caConfig = (doc: string) =>
  made(shape.mapOf(shape.anything(), doc), (given, _, key) => {
    const plain = (name: string) => name.replaceAll('_', '').toLowerCase();
    const entries = Object.entries(given).map(([name, value]) => {
      const known = CA_KEYS.find((each) => plain(each) === plain(name));
      if (known === undefined)
        throw new Error(
          `${key}.${name} is not supported: the built-in CA generates its own key of a fixed type`,
        );
      return [known, value];
    });
    return Object.fromEntries(entries) as Record<string, unknown>;
  });

/** @throws Error in Consul's words */
export function requestLimitMode(given: string): 'disabled' | 'permissive' | 'enforcing' {
  if (given === 'disabled' || given === 'permissive' || given === 'enforcing') return given;
  throw new Error(`limits.request_limits.mode: invalid mode: ${JSON.stringify(given)}`);
}

export function gossipKeyProblem(given: string): string | undefined {
  const isBase64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(given);
  if (!isBase64) return 'encrypt has invalid key: illegal base64 data at input byte 0';
  const isLongEnough = given === '' || [16, 24, 32].includes(Buffer.from(given, 'base64').length);
  return isLongEnough ? undefined : 'encrypt has invalid key: key size must be 16, 24 or 32 bytes';
}

/** Keys that lie in a block of the file, and beside all others in code. */
export function inBlock<F extends Fields>(block: string, fields: F): F {
  return changed(fields, (field, name) => ({ file: `${block}.${keyOf(name, field)}` })) as F;
}

/** Keys that promise a protection which isn't built. Who builds it takes them out of here. */
export function promised(promises: string, fields: Fields): object {
  return changed(unused('', fields), () => ({ promises }));
}

/** An object of the API as a block of the file. */
export function withDefaults<T, I, F extends Fields>(
  block: StructShape<T, I, F>,
  defaults: { readonly [K in keyof F]: string | number | boolean },
): StructShape<T, I, F> {
  return { ...block, fields: changed(block.fields, (_, name) => ({ default: defaults[name] ?? '' })) as F };
}

function changed(fields: object, notes: (field: Shape, name: string) => SettingNotes): Fields {
  const entries = Object.entries(fields).map(([name, field]: [string, Shape]) => {
    return [name, { ...field, notes: { ...field.notes, ...notes(field, name) } }];
  });
  return Object.fromEntries(entries);
}
