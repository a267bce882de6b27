/** Prepared query templates: strings with `${…}` expressions interpolated from the requested name. */

import { messageOf } from '../../../shared/errors.ts';
import {
  type PreparedQuery,
  type PreparedQueryDefinition,
  QueryService,
} from '../../../shared/model/prepared-query.ts';
import { isList, isPlainObject, isStruct, type Schema, text } from '../../../shared/model/schema.ts';
import { PatternError } from '../../lib/filter/pattern.ts';
import type { Groups } from '../../lib/filter/template-pattern.ts';
import { splitTemplate } from '../../lib/interpolation.ts';
import { Refusal } from '../change.ts';
import type { RenderTemplate } from '../records.ts';
import { type CompileStored, compileLogged } from './stored-pattern.ts';

interface Scope {
  readonly fullName: string;
  readonly prefix: string;
  /** The whole match of the template's pattern and its groups. */
  readonly groups: readonly string[];
}

/** A literal, or an expression that depends on the name. */
type Part = string | ((scope: Scope) => string);

const ONLY_TYPE = 'name_prefix_match';
/** Every expression can yield the whole name. */
const MAX_FILLED_LENGTH = 1024 * 1024;

/** @throws Refusal if the template is invalid */
export function compileTemplate(
  query: PreparedQueryDefinition,
  compile: CompileStored = compileLogged,
): RenderTemplate | 'unusable' {
  const { Name: prefix, Template: template } = query;
  if (template.Type !== ONLY_TYPE) throw new Refusal(`Bad Template.Type '${template.Type}'`);
  let expressions = 0;
  const fillIn = filler(QueryService, query.Service, '', (text, path) => {
    const pieces = parseText(text, path);
    expressions += pieces.filter((piece) => typeof piece !== 'string').length;
    return (scope: Scope) =>
      pieces.map((piece) => (typeof piece === 'string' ? piece : piece(scope))).join('');
  });
  const groupsOf = template.Regexp === '' ? () => undefined : compileRegexp(template.Regexp, compile);
  if (groupsOf === undefined) return 'unusable';
  return (name) => {
    if (expressions * name.length > MAX_FILLED_LENGTH)
      throw new Refusal('the name is too long for this query template');
    const service = fillIn({ fullName: name, prefix, groups: groupsIn(name, groupsOf) }) as QueryService;
    const tags = service.Tags ?? [];
    return { ...service, Tags: template.RemoveEmptyTags ? tags.filter((tag) => tag !== '') : tags };
  };
}

/** The query with the template filled in. */
export function renderedQuery(query: PreparedQuery, render: RenderTemplate, name: string): PreparedQuery {
  return {
    ID: query.ID,
    Name: query.Name,
    Session: query.Session,
    Token: query.Token,
    Template: query.Template,
    Service: render(name),
    DNS: query.DNS,
    CreateIndex: query.CreateIndex,
    ModifyIndex: query.ModifyIndex,
  };
}

function compileRegexp(source: string, compile: CompileStored): Groups | undefined {
  try {
    return compile(source);
  } catch (thrown) {
    if (thrown instanceof PatternError) throw new Refusal(`Bad Regexp: ${thrown.message}`);
    throw thrown;
  }
}

function groupsIn(name: string, groupsOf: Groups): readonly string[] {
  try {
    return groupsOf(name) ?? [];
  } catch (thrown) {
    if (thrown instanceof PatternError)
      throw new Refusal("the query template's Regexp takes too long for this name");
    throw thrown;
  }
}

type Fill = (scope: Scope) => unknown;

/** Compiles every string in a value, and returns a function that renders the value. */
function filler(
  shape: Schema,
  value: unknown,
  path: string,
  compile: (text: string, path: string) => Fill,
): Fill {
  if (typeof value === 'string') return compile(value, path);
  if (isList(shape) && Array.isArray(value)) {
    const fills = value.map((item, i) => filler(shape.of, item, `${path}[${i}]`, compile));
    return (scope) => fills.map((fill) => fill(scope));
  }
  if (!isPlainObject(value)) return () => value;
  const fills = Object.entries(value).map(([name, item]): [string, Fill] => {
    const [of, place] = isStruct(shape) ? [shape.fields[name], `.${name}`] : [undefined, `[${name}]`];
    return [name, filler(of ?? text(), item, path + place, compile)];
  });
  return (scope) => Object.fromEntries(fills.map(([name, fill]) => [name, fill(scope)]));
}

function parseText(text: string, path: string): readonly Part[] {
  try {
    return splitTemplate(text).map((piece) =>
      typeof piece === 'string' ? piece : expression(piece.code, text, path),
    );
  } catch (thrown) {
    throw thrown instanceof Refusal ? thrown : badFormat(text, path, messageOf(thrown));
  }
}

function expression(code: string, text: string, path: string): Part {
  const variable = VARIABLES.get(code);
  if (variable !== undefined) return variable;
  const group = /^match\s*\(\s*(?:"(-?\d+)"|(-?\d+))\s*\)$/.exec(code);
  if (group !== null) {
    const number = Number(group[1] ?? group[2]);
    return ({ groups }) => groups[number] ?? '';
  }
  const literal = /^"([^"\\$]*)"$/.exec(code);
  if (literal !== null) return literal[1] ?? '';
  if (/^[A-Za-z_][\w.-]*$/.test(code)) throw badEvaluation(text, path, `unknown variable accessed: ${code}`);
  const call = /^([A-Za-z_]\w*)\s*\(/.exec(code);
  if (call !== null && call[1] !== 'match') {
    throw badEvaluation(text, path, `unknown function called: ${call[1]}`);
  }
  throw badFormat(text, path, `cannot understand "${code}"`);
}

const VARIABLES: ReadonlyMap<string, (scope: Scope) => string> = new Map([
  ['name.full', (scope: Scope) => scope.fullName],
  ['name.prefix', (scope: Scope) => scope.prefix],
  [
    'name.suffix',
    ({ fullName, prefix }: Scope) => (fullName.startsWith(prefix) ? fullName.slice(prefix.length) : fullName),
  ],
  // Network segments are not part of open source Consul.
  ['agent.segment', () => ''],
]);

function badFormat(text: string, path: string, problem: string): Refusal {
  return new Refusal(`Bad format '${text}' in Service${path}: ${problem}`);
}

function badEvaluation(text: string, path: string, problem: string): Refusal {
  return new Refusal(`Bad evaluation for '${text}' in Service${path}: ${problem}`);
}
