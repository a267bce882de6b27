import { expect, test } from 'vitest';
import { durationRefusal, floatingMistakes } from './mistakes.ts';

const machinesAt = (...addresses) =>
  addresses.map((address) => ({ address, runsScripts: address !== '10.0.0.2' }));
const rulesOf = (fields, machines = machinesAt('10.0.0.1', '10.0.0.2', '2001:db8::1')) =>
  floatingMistakes({ Name: 'a', ...fields }, machines).map(({ Rule }) => Rule);

test.each([
  ['', { Port: 80 }, ['no-address']],
  ['', { Check: { TTL: 1e9 } }, []],
  ['10.0.0.5', { Check: { TCP: 'localhost:80' } }, ['localhost']],
  ['web.example', { Check: { HTTP: 'http://127.0.0.1/' } }, ['localhost']],
  ['10.0.0.2', { Check: { TCP: 'localhost:80' } }, []],
  ['2001:DB8:0::1', { Check: { OSService: 'cache' } }, []],
  ['10.0.0.5', { Check: { OSService: 'cache' } }, ['machine-check']],
  [
    '10.0.0.5',
    { Check: { DockerContainerID: 'cache', ScriptArgs: ['ping', '10.0.0.5'] } },
    ['machine-check'],
  ],
  ['10.0.0.5', { Check: { HTTP: 'http://10.0.0.5/', DockerContainerID: 'ignored' } }, []],
  ['10.0.0.5', { Check: { ScriptArgs: ['ping', '10.0.0.50'] } }, ['machine-check']],
  ['10.0.0.5', { Check: { ScriptArgs: ['sh', '-c', 'curl http://10.0.0.5:80/'] } }, []],
  ['2001:db8::5', { Check: { ScriptArgs: ['curl', 'http://[2001:db8::5]:80/'] } }, []],
  ['2001:db8::5', { Check: { ScriptArgs: ['ping', '2001:db8::5:1'] } }, ['machine-check']],
  ['10.0.0.1', { Check: { ScriptArgs: ['true'] } }, []],
  ['10.0.0.2', { Check: { ScriptArgs: ['true'] } }, ['no-scripts']],
])('a floating service at %j with %j has the mistakes %j', (Address, fields, expected) => {
  expect(rulesOf({ Address, ...fields })).toEqual(expected);
});

test.each([[['10.0.0.1']], [['10.0.0.1', '10.0.0.1']], [['127.0.0.1', '127.0.0.2']]])(
  'agents at %j are on one machine',
  (addresses) => {
    const fields = { Port: 80, Checks: [{ TCP: 'localhost:80' }, { ScriptArgs: ['true'] }] };
    expect(rulesOf(fields, machinesAt(...addresses))).toEqual([]);
  },
);

test.each([
  [{ Check: { TCP: 'a:1', Timeout: 5 } }, '"Timeout": "5s"'],
  [{ Checks: [{ TTL: 1e9 }, { TTL: 30 }] }, '"TTL": "30s"'],
  [{ Check: { HTTP: 'http://a', Timeout: 5000 } }, '"Timeout": "5000ms"'],
  [{ Connect: { SidecarService: { Check: { TTL: 999_999 } } } }, '"TTL": "999999ms"'],
])('%j is refused with the form %s', (fields, form) => {
  expect(durationRefusal(fields)).toContain(form);
});

test.each([
  { TCP: 'a:1', Timeout: 1e6 },
  { TCP: 'a:1', Timeout: 0 },
  { TCP: 'a:1', Timeout: -1 },
  { TCP: 'a:1', Interval: 10, DeregisterCriticalServiceAfter: 60 },
  { TTL: 1e9, Timeout: 5 },
  { AliasService: 'a', Timeout: 5 },
])('the check %j can pass, and is not refused', (Check) => {
  expect(durationRefusal({ Check })).toBeUndefined();
});

test('a check of localhost gets one remedy', () => {
  const definition = { Name: 'a', Address: '10.0.0.5', Check: { TCP: 'localhost:80' } };
  expect(floatingMistakes(definition, machinesAt('10.0.0.1', '10.0.0.2'))[0].Text).toMatch(
    /; probe the service's address instead \([^)]+\)$/,
  );
});
