/** Setting types: their annotations, and how configured values are validated and converted. */

import { isIP } from 'node:net';
import { nameFromText } from '../../shared/dns/name.ts';
import { messageOf } from '../../shared/errors.ts';
import { keyOf } from '../../shared/model/read-tree.ts';
import * as shape from '../../shared/model/schema.ts';
import {
  type Annotations,
  type Fields,
  type Schema,
  type StructSchema,
  transformed,
  unused,
} from '../../shared/model/schema.ts';
import { listenAddress } from '../../shared/node/dual-stack.ts';
import { expandTemplates, type HostNetwork } from './address-templates.ts';
import { inNetworks } from './addresses.ts';
import { caSettings } from './ca-settings.ts';
import { readDiscovery } from './discovery.ts';

/** Annotations specific to settings. */
export interface SettingNotes extends Annotations {
  /** The `agent` flag for this setting. The description is its help text. */
  readonly flag?: string;
  /** Overrides of the default for servers and for `-dev`. */
  readonly server?: string | number | boolean;
  readonly dev?: string | number | boolean;
  /** The field name in `DebugConfig` of `/v1/agent/self`. */
  readonly self?: string;
  /** Logged when the key is set. */
  readonly warning?: string;
  /**
   * Marks an unsupported security feature and gives the reason. The agent refuses to start if it is enabled.
   */
  readonly promises?: string;
  /** Marks a key that stops the start unless it is blank. `withoutEffect` gives the reason. */
  readonly isRejected?: true;
}

/** Host properties that settings depend on. */
export interface HostFacts extends HostNetwork {
  readonly hostname: string;
  /** Returns Consul's error message if the path cannot be a data directory. A missing path is valid. */
  readonly dataDirProblem?: (path: string) => string | undefined;
}

type Kind<T> = (doc: string, notes?: SettingNotes) => Schema<T>;
export const text: Kind<string> = shape.text;
export const bool: Kind<boolean> = shape.bool;
export const int: Kind<number> = shape.int;
export const float: Kind<number> = shape.float;
export const durationMs: Kind<number> = shape.durationMs;
export const listOf: <T>(of: Schema<T>, doc: string, notes?: SettingNotes) => Schema<T[]> = shape.listOf;
export const stringList: Kind<string[]> = (doc, notes) => listOf(shape.text(), doc, notes);
export const stringMap: Kind<Record<string, string>> = (doc, notes) => shape.mapOf(shape.text(), doc, notes);

/** Adds validation: a string returned by `problem` becomes the error message. */
export function checked<T>(
  field: Schema<T>,
  problem: (given: T, key: string) => string | false | undefined,
): Schema<T> {
  return transformed(field, (given, _, key) => {
    const found = problem(given, key);
    if (typeof found === 'string') throw new Error(found);
    return given;
  });
}

/** A DNS domain, normalized for comparison. It may be written as a suffix, with a leading dot. */
export const zone = (field: Schema<string>, normalize: (given: string) => string): Schema<string> =>
  checked(
    transformed(field, (given) => normalize(given.replace(/^\.(?=[^.])/, ''))),
    (given, key) => {
      const isName = ['', '.'].includes(given) || nameFromText(`hostmaster.${given}`) !== undefined;
      return !isName && `${key}: ${JSON.stringify(given)} is not a valid DNS domain`;
    },
  );

/** Validates response headers at startup, since an invalid one would fail every response. */
export function headerProblem(given: Readonly<Record<string, string>>, key: string): string | undefined {
  // An ESM import would eagerly load everything that the module re-exports.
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

/** An enum of the `known` values. `refusal` starts the error message for any other value. */
export const oneOf = <const Word extends string>(
  doc: string,
  refusal: string,
  notes: SettingNotes & { readonly known: readonly Word[] },
) =>
  checked(
    text(doc, notes) as Schema as Schema<Word>,
    (given) => !notes.known.includes(given) && `${refusal} ${JSON.stringify(given)}`,
  );

export const lowerCase = (field: Schema<string>) => transformed(field, (given) => given.toLowerCase());

/** Treats 0 as the default value. */
export const orDefault = (field: Schema<number>) =>
  transformed(field, (given) => given || Number(field.notes.default));

/** Space-separated addresses or address templates. */
export const addresses: Kind<string[]> = (doc, notes) =>
  transformed(text(doc, notes), (given, host: HostFacts, key) => {
    const found = expandTemplates(given, host, true).split(/\s+/).filter(Boolean).map(withoutBrackets);
    const invalid = found.find((each) => !each.startsWith('unix://') && isIP(each) === 0);
    if (invalid !== undefined) throw new Error(`${key}: invalid ip address: ${invalid}`);
    // 0.0.0.0 also listens on IPv6, so binding an IPv6 address beside it would fail.
    const coversIpv6 = found.includes('0.0.0.0') && listenAddress('0.0.0.0') === '::';
    return coversIpv6 ? found.filter((each) => isIP(each) !== 6) : found;
  });

const withoutBrackets = (given: string) => given.replace(/^\[([^\]]*:[^\]]*)\]$/, '$1');

export const noSockets = (field: Schema<string[]>, name: string) =>
  checked(
    field,
    (given) => given.some((each) => each.startsWith('unix:')) && `${name} cannot be a unix socket`,
  );

export const address: Kind<string> = (doc, notes) =>
  transformed(text(doc, notes), (given, host: HostFacts) =>
    withoutBrackets(expandTemplates(given, host).trim()),
  );

/** Join addresses. One template may expand to several addresses. */
export const joinAddresses: Kind<string[]> = (doc, notes) =>
  transformed(stringList(doc, notes), (given, host: HostFacts, key) =>
    given.flatMap((each) => {
      const expanded = expandTemplates(each, host, true);
      try {
        if (readDiscovery(expanded) !== undefined) return expanded;
      } catch (error) {
        throw new Error(`${key}: ${messageOf(error)}`);
      }
      return expanded === each ? each : expanded.split(/\s+/).filter(Boolean);
    }),
  );

/** A local port, or -1 if disabled. */
export const port = (doc: string, fallback: number, notes: SettingNotes = {}) =>
  transformed(int(doc, { default: fallback, ...notes }), (given, _, key) => {
    if (given > 65_535) throw new Error(`${key}: invalid port: ${given}`);
    return given <= 0 ? -1 : given;
  });

/** A list of CIDR blocks. */
export const networks: Kind<string[]> = (doc, notes) =>
  checked(stringList(doc, notes), (given, key) => {
    try {
      inNetworks(given);
      return undefined;
    } catch (error) {
      return `${key}: ${messageOf(error)}`;
    }
  });

/** A metrics collector address: `host`, `host:port`, `[v6]:port`, or `:port` for localhost. Undefined if unset. */
export const collector = (doc: string, notes: SettingNotes) =>
  transformed(text(doc, notes), (given, _, key) => parseCollector(given, key));

const STATSD_PORT = 8125;

/** Like `collector`, but a `unix://path` is accepted and kept as a string. */
export const collectorOrSocket = (doc: string, notes: SettingNotes) =>
  transformed(text(doc, notes), (given, _, key) =>
    /^unix:\/\/./.test(given) ? given : parseCollector(given, key),
  );

function parseCollector(given: string, key: string): { host: string; port: number } | undefined {
  if (given === '') return undefined;
  const bare = given.replace(/^\[(.*)\]$/, '$1');
  if (isIP(bare) !== 0 || /^[\w.-]*[a-z][\w.-]*$/i.test(given)) return { host: bare, port: STATSD_PORT };
  const [, v6, host = v6, port] = /^(?:\[([^\]]+)\]|([^:]*)):(\d{1,5})$/.exec(given) ?? [];
  if (host === undefined || !(Number(port) > 0 && Number(port) <= 65_535))
    throw new Error(`${key}: invalid address: ${JSON.stringify(given)}, want host:port`);
  return { host: host === '' ? 'localhost' : host, port: Number(port) };
}

/** Validates `bind_addr`. */
export function bindProblem(given: string): string | undefined {
  if (given === '') return 'bind_addr cannot be empty';
  if (given.startsWith('unix://')) return 'bind_addr cannot be a unix socket';
  if (/\s/.test(given))
    return "bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' instead.";
  return isIP(given) === 0 ? 'bind_addr must be an ip address' : undefined;
}

/** Key names as in `CaConfiguration.Config`. */
const CA_KEYS = [
  'ClusterID',
  'IntermediateCertTTL',
  'LeafCertTTL',
  'PrivateKeyBits',
  'PrivateKeyType',
  'RootCertTTL',
];

const plain = (name: string) => name.replaceAll('_', '').toLowerCase();

/** Whether a `ca_config` entry is only a tuning hint. */
export function isIgnoredCaSetting([name]: readonly [string, unknown]): boolean {
  return ['rotationperiod', 'csrmaxpersecond', 'csrmaxconcurrent'].includes(plain(name));
}

/** The initial CA configuration, with keys normalized to the API's names. */
export const caConfig = (doc: string) =>
  transformed(shape.mapOf(shape.anything(), doc), (given, _, key) => {
    const used = Object.entries(given).filter((entry) => !isIgnoredCaSetting(entry));
    const entries = used.map(([name, value]) => {
      const known = CA_KEYS.find((each) => plain(each) === plain(name));
      if (known === undefined)
        throw new Error(`${key}.${name} is not supported: the built-in CA generates its own key`);
      return [known, value];
    });
    const config: Record<string, unknown> = Object.fromEntries(entries);
    caSettings(config);
    return config;
  });

/** @throws Error with Consul's message */
export function requestLimitMode(given: string): 'disabled' | 'permissive' | 'enforcing' {
  if (given === '') return 'disabled';
  if (given === 'disabled' || given === 'permissive' || given === 'enforcing') return given;
  throw new Error(`limits.request_limits.mode: invalid mode: ${JSON.stringify(given)}`);
}

export function gossipKeyProblem(given: string): string | undefined {
  const isBase64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(given);
  if (!isBase64) return 'encrypt has invalid key: illegal base64 data at input byte 0';
  const isLongEnough = given === '' || [16, 24, 32].includes(Buffer.from(given, 'base64').length);
  return isLongEnough ? undefined : 'encrypt has invalid key: key size must be 16, 24 or 32 bytes';
}

/** Nests the keys in a config file block while they stay flat in `Config`. */
export function inBlock<F extends Fields>(block: string, fields: F): F {
  return withNotes(fields, (field, name) => ({ file: `${block}.${keyOf(name, field)}` })) as F;
}

/** Marks keys as unsupported security features. Remove the wrapper when implementing one. */
export function unsupportedSecurity(promises: string, fields: Fields): object {
  return withNotes(unused('', fields), () => ({ promises }));
}

/** Marks keys that cannot be ignored safely. Blank values, as in a sample file, are accepted. */
export function rejected(reason: string, fields: Fields): object {
  const isBlank = (value: unknown): boolean =>
    !value || (typeof value === 'object' && Object.values(value).every(isBlank));
  const make = (given: unknown, _: unknown, key: string) => {
    if (!isBlank(given)) throw new Error(`${key} is not supported: ${reason}`);
  };
  const marked = withNotes(unused(reason, fields), () => ({ isRejected: true }));
  return Object.fromEntries(Object.entries(marked).map(([name, field]) => [name, { ...field, make }]));
}

/** Adds defaults to an API schema so that it can serve as a config file block. */
export function withDefaults<T, I, F extends Fields>(
  block: StructSchema<T, I, F>,
  defaults: { readonly [K in keyof F]: string | number | boolean },
): StructSchema<T, I, F> {
  return { ...block, fields: withNotes(block.fields, (_, name) => ({ default: defaults[name] ?? '' })) as F };
}

function withNotes(fields: object, notes: (field: Schema, name: string) => SettingNotes): Fields {
  const entries = Object.entries(fields).map(([name, field]: [string, Schema]) => {
    return [name, { ...field, notes: { ...field.notes, ...notes(field, name) } }];
  });
  return Object.fromEntries(entries);
}
