/** Finds the stored query templates whose regular expression no longer compiles. */

import type { PreparedQuery } from '../../../../shared/model/prepared-query.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable } from '../../../cli-runtime/table.ts';
import { capped, type FindingKind } from './finding.ts';

export const UNUSABLE_TEMPLATE: FindingKind = {
  name: 'unusable-template',
  severity: 'problem',
  when: 'An earlier release stored a query template whose `Regexp` this one cannot compile. The template matches no name. Only those that the token can read are checked.',
  remedy: 'Replace it with `PUT /v1/query/ID`, nesting groups at most 250 deep, or delete it.',
  find: ({ unusableTemplates = [] }) => capped(unusableTemplates),
};

export async function readUnusableTemplates(client: ApiClient): Promise<string[]> {
  const queries = (await client.get<PreparedQuery[] | null>('/v1/query')) ?? [];
  const templates = queries.filter(({ Template }) => Template.Type !== '' && Template.Regexp !== '');
  if (templates.length === 0) return [];
  const { compileGroups } = await import('../../../lib/filter/template-pattern.ts');
  return templates.flatMap(({ ID, Name, Template }) => {
    try {
      compileGroups(Template.Regexp);
      return [];
    } catch {
      // The error would quote the whole pattern.
      return printable(`query template ${JSON.stringify(Name)} (${ID}) matches no name`);
    }
  });
}
