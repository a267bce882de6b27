import * as fc from 'fast-check';
import Papa from 'papaparse';
import { expect, test } from 'vitest';
import { readCsv, writeCsv } from './csv.ts';
import { canonical } from './definition.ts';
import { MAX_ENTRIES } from './input.ts';
import { planServices } from './plan.ts';
import { definitionOfRow } from './row.ts';

function definitionsOf(text: string) {
  const { services, problems } = readCsv(text, 't.csv');
  expect(problems).toEqual([]);
  return services.map(({ row }) => canonical(definitionOfRow(row)));
}

function problemsOf(text: string): string[] {
  const { services, problems } = readCsv(text, 't.csv');
  return [...problems, ...planServices(services, [], { owner: 'a' }).problems];
}

test.each(
  Object.entries({
    commas: 'name,address,port,tags,meta.rack,check.tcp\nweb,db1,80,"a,b",007,db1:80\n',
    'semicolons, a BOM and CRLF':
      '\uFEFFname;address;port;tags;meta.rack;check.tcp\r\nweb;db1;80,00;a, b;007;db1:80\r\n',
    'tabs and other headers':
      ' Name \tADDRESS\tPort\tTags\tMeta Rack\tCheck TCP\nweb\t db1 \t80\ta;b\t007\tdb1:80',
    'title rows, empty rows and empty columns':
      'sep=;\nTargets, by name, for May;;\n\n;name;address;port;tags;meta.rack;check.tcp;\n;;;\n;web;db1;80;a,b;007;db1:80;\n\n',
  }),
)('reads %s', (_, text) => {
  expect(definitionsOf(text)).toEqual([
    {
      ID: 'web-db1-80',
      Name: 'web',
      Address: 'db1',
      Port: 80,
      Tags: ['a', 'b'],
      Meta: { rack: '007' },
      Checks: [{ TCP: 'db1:80', Interval: 10e9 }],
    },
  ]);
});

test('reports all problems together, by row and column', () => {
  expect(
    problemsOf('Title\nname,id,port,colour\n\nweb,a,80\nweb,A,http\n,b,65536\nweb,c,1,,x\nweb,"d'),
  ).toEqual([
    expect.stringContaining('t.csv, row 2, column 4: unknown column "colour"'),
    expect.stringContaining('t.csv, row 7, column 5: the cell has no header'),
    't.csv, row 8: unbalanced quotes',
    't.csv, row 5, column id: duplicate ID "A", first used in t.csv, row 4',
    't.csv, row 5, column port: "http" is not a port from 1 to 65535',
    't.csv, row 6, column name: a name is required',
    't.csv, row 6, column port: "65536" is not a port from 1 to 65535',
  ]);
});

test('does not register a footer as a service', () => {
  expect(problemsOf('name,address\nweb,db1\nTotal: 1')).toEqual([
    't.csv, row 3, column address: an address is required',
  ]);
});

test('rejects a file without a header and one with too many rows', () => {
  expect(problemsOf('web,db1,80')).toEqual([expect.stringContaining('no header row')]);
  expect(problemsOf(`name\n${'a\n'.repeat(MAX_ENTRIES + 1)}`)).toEqual([
    expect.stringContaining('50000 entries'),
  ]);
});

test('exported cells never start a formula and read back unchanged', () => {
  const cell = fc.string({ unit: fc.constantFrom(...'=+-@\'" \t\n,;[]a1é＝'), minLength: 1, maxLength: 6 });
  fc.assert(
    fc.property(cell, cell, fc.array(cell, { maxLength: 3 }), cell, (Name, ID, Tags, buildID) => {
      const definition = canonical({ Name, ID, Tags, Meta: { buildID } });
      const csv = writeCsv([definition]);
      const cells = Papa.parse<string[]>(csv, { delimiter: ',' }).data.flat();
      expect(cells.filter((each) => /^[\s=+\-@＝]/.test(each))).toEqual([]);
      expect(definitionsOf(csv)).toEqual([definition]);
    }),
    { seed: 1, numRuns: 500 },
  );
});
