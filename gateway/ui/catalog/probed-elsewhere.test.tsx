import { expect, test } from 'vitest';
import { Service } from '../pages/service.tsx';
import { showPage } from '../testing/show-page.tsx';

test.each([
  ['critical', 'Get "http://10.0.0.7:80/": dial tcp 10.0.0.7:80: connect: no route to host', '10.0.0.7:80'],
  ['critical', 'dial tcp 10.0.0.8:81: connect: connection refused', '10.0.0.8:81'],
  ['critical', 'dial tcp 10.0.0.8:80: connect: connection refused', undefined],
  ['passing', 'TCP connect [fd00::7]:80: Success', '[fd00::7]:80'],
  ['passing', 'TCP connect localhost:80: Success', undefined],
  ['passing', 'TCP connect 10.0.0.8:81: Success', undefined],
])('a %s instance at 10.0.0.8:80 with the output %j names %s', async (Status, Output, expected) => {
  const page = await showPage(<Service parts={['web']} />);
  await page.respond('/v1/health/service/web', [
    {
      Node: { Node: 'n1' },
      Service: { ID: 'w1', Service: 'web', Address: '10.0.0.8', Port: 80 },
      Checks: [{ Node: 'n1', CheckID: 'c', ServiceID: 'w1', Status, Output }],
    },
  ]);
  expect(page.text()).toContain('10.0.0.8:80');
  expect(/probed at\s+(\S+)/.exec(page.text())?.[1]).toBe(expected);
});
