import { expect, test } from 'vitest';
import { withOwner } from '../instances/canonical-definition.ts';
import { parseFiles, previewOf } from './preview.ts';

test.each(['', 'job'])('keeps the address column of instances with the owner %j', async (owner) => {
  const text = () => 'Hostname,Private IP\nweb1,10.0.0.1\nweb2,10.0.0.2';
  const files = await parseFiles([{ name: 'hosts.csv', bytes: new Uint8Array(), text }]);
  const Definition = withOwner({ ID: 'x-web1', Name: 'x', Address: 'web1' }, owner);
  const instances = [{ Source: 'floating', Node: 'a', Version: 1, Definition }];
  const preview = (columns = {}) =>
    previewOf(files, [{ service: 'x', otherColumns: 'ignore', columns }], instances);

  const { plan, layouts, warnings } = preview();
  expect(plan).toMatchObject({ steps: [{ name: 'x-web2' }], unchanged: 1 });
  expect(layouts[0].sections[0].columns).toMatchObject([{ field: 'address' }, { field: 'ignore' }]);
  expect(warnings).toContain('hosts.csv: column 1 stays the address, as registered');
  // A column's key is HEADER_ROW:COLUMN, both counted from 1.
  const privateIpColumn = '1:2';
  expect(preview({ [privateIpColumn]: 'address' }).plan.steps).toMatchObject([
    { name: 'x-10.0.0.1' },
    { name: 'x-10.0.0.2' },
  ]);
});
