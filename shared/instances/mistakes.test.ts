import { expect, test } from 'vitest';
import { floatingMistakes } from './mistakes.ts';

const CHECKS = {
  container: { DockerContainerID: 'cache', ScriptArgs: ['true'] },
  unit: { OSService: 'cache' },
  script: { ScriptArgs: ['true'] },
  http: { HTTP: 'http://10.0.0.5/', DockerContainerID: 'ignored' },
};

test.each([
  ['another machine', '10.0.0.1', ['container', 'unit', 'script']],
  ["the service's machine, which a script may leave", '10.0.0.5', ['script']],
  ['a loopback cluster', '127.0.0.1', []],
])('a registration at an agent on %s is warned of its machine checks', (_, agent, expected) => {
  const isWarned = ([, Check]) =>
    floatingMistakes({ Name: 'a', Address: '10.0.0.5', Check }, agent).some(
      ({ Rule }) => Rule === 'machine-check',
    );
  expect(
    Object.entries(CHECKS)
      .filter(isWarned)
      .map(([name]) => name),
  ).toEqual(expected);
});
