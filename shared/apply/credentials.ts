/** Keeps Meta values and tags that hold credentials out of the registry, whatever the input's format. */

import { hasEvidentPassword, hidePasswords, isCredentialName, quoted } from '../instances/passwords.ts';
import { ADDRESS_LABEL, labelOfTag, PROBE_TARGET_KEY } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { ServiceInput } from './input.ts';

export const CREDENTIAL_PROBLEM =
  'looks like a credential, which everyone who can read the service would see; to store it anyway, add -allow-credentials';
export const YES_OR_NO = /^(y|n|yes|no|true|false|on|off|是|否)$/i;

/** A text field of a JSON object, or of a Python dictionary as NetBox exports one. */
const NESTED_FIELD = /["']([^"']{1,100})["']: ?["']([^"']+)/g;
/** A parameter of a URL or a connection string. One that is hidden already does not count. */
const PARAMETER = /(?:^|[?&;\s])([\w-]{1,100})=(?!\*\*\*$)([^&;\s]+)/g;

type Labelled = Pick<ServiceDefinition, 'Meta' | 'Tags'>;

export function isCredential(name: string, value: string): boolean {
  const ownName = name.replace(/^__(meta_(\w+_custom_field_)?|param_)/, '');
  return (
    (value !== '' && !YES_OR_NO.test(value) && isCredentialName(ownName)) ||
    containsCredential(value) ||
    (holdsTarget(name) && hidePasswords(value) !== value)
  );
}

/** A source exports its labels without anyone choosing them, so these are dropped instead of refused. */
export function withoutCredentialLabels(declared: readonly ServiceInput[]): {
  inputs: ServiceInput[];
  warnings: string[];
} {
  const dropped = new Set<string>();
  // Targets share their label names, and judging a name takes several regular expressions.
  const harmless = new Set<string>();
  const isKept = ([name, value]: readonly [string, string]): boolean => {
    // Without its text, a target would be another one, so `credentialProblem` refuses it instead.
    if (holdsTarget(name)) return true;
    if (harmless.has(name) && !containsCredential(value)) return true;
    if (!isCredential(name, '*')) harmless.add(name);
    if (!isCredential(name, value)) return true;
    dropped.add(name);
    return false;
  };
  const inputs = declared.map((input) => {
    if ('row' in input || !input.isTarget) return input;
    const { Meta = {}, Tags = [] } = input.definition;
    const kept = {
      Meta: Object.fromEntries(Object.entries(Meta).filter(isKept)),
      Tags: Tags.filter((tag) => pairsOfTag(tag).every(isKept)),
    };
    return { ...input, definition: { ...input.definition, ...kept } };
  });
  const warnings = [...dropped].map((name) => `dropped the label ${quoted(name)}: it ${CREDENTIAL_PROBLEM}`);
  return { inputs, warnings };
}

/** A value that is registered already discloses nothing new, so an export can be applied again. */
export function credentialProblem(wanted: ServiceDefinition, base?: ServiceDefinition): string | undefined {
  const pairsIn = (each?: ServiceDefinition) => [...pairsOf(each), ...pairsOf(each?.Connect?.SidecarService)];
  const stored = pairsIn(base);
  const [name] =
    pairsIn(wanted).find(
      ([key, value]) =>
        !stored.some((each) => each[0] === key && each[1] === value) && isCredential(key, value),
    ) ?? [];
  return name && `${quoted(name)} ${CREDENTIAL_PROBLEM}`;
}

/** A tag for display. */
export function shownTag(tag: string): string {
  return pairsOfTag(tag).some((pair) => isCredential(...pair))
    ? tag.replace(/(?<!^label)([=:]).*/s, '$1***')
    : tag;
}

const holdsTarget = (name: string): boolean => name === PROBE_TARGET_KEY || name === ADDRESS_LABEL;

function containsCredential(value: string): boolean {
  return (
    value.startsWith('Bearer ') ||
    (/[@=]/.test(value) && hasEvidentPassword(value)) ||
    (value.includes('=') &&
      [...value.matchAll(PARAMETER)].some(
        ([, name = '', text = '']) => !YES_OR_NO.test(text) && isCredentialName(name),
      )) ||
    (/^[[{]/.test(value) &&
      [...value.matchAll(NESTED_FIELD)].some(([, name = '', text = '']) => isCredential(name, text)))
  );
}

function pairsOf({ Meta = {}, Tags = [] }: Labelled = {}): [name: string, value: string][] {
  return [...Object.entries(Meta), ...Tags.flatMap(pairsOfTag)];
}

/** Of a dotted name only the last part counts, because `traefik.http.routers.token.rule` names a router. `api.key` is one part. */
function pairsOfTag(tag: string): [name: string, value: string][] {
  const [label] = labelOfTag(tag);
  if (label) return [label];
  const [, name, value = ''] = /^([\p{L}\p{N}_.-]+)[=:](.*)/su.exec(tag) ?? [];
  const pairs: [string, string][] =
    name === undefined ? [] : [[name.split(/\.(?!key$)/i).at(-1) ?? name, value]];
  // The whole tag may be a URL.
  return [...pairs, ['tags', tag]];
}
