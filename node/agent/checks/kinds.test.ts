import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { checkKind } from '../../../shared/instances/check-kinds.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { isPosix } from '../../../shared/testing/platform.ts';
import { checkDefinitionProblem } from '../../definitions/check-validation.ts';
import { createProbe } from './kinds.ts';

const define = (fields: CheckDefinition): CheckDefinition => fields;

describe('the kind of a check', () => {
  const all = {
    GRPC: 'a:1',
    HTTP: 'http://a',
    TTL: 1e6,
    TCP: 'a:1',
    UDP: 'a:1',
    H2PING: 'a:1',
    AliasService: 'a',
    ScriptArgs: ['true'],
    DockerContainerID: 'c',
  };
  const order = ['grpc', 'http', 'ttl', 'tcp', 'udp', 'h2ping', 'alias', 'docker', 'script'] as const;

  it("is the first in Consul's order whose field is set", () => {
    const fields: CheckDefinition = { ...all };
    const kinds: (string | undefined)[] = [];
    for (const key of Object.keys(all)) {
      if (key === 'ScriptArgs') break;
      kinds.push(checkKind(define(fields)));
      Reflect.deleteProperty(fields, key);
    }
    kinds.push(checkKind(define(fields)), checkKind(define({ ScriptArgs: ['true'] })));
    expect(kinds).toEqual(order);
  });

  it('is undefined if no such field is set', () => {
    expect(checkKind(define({ Name: 'x' }))).toBeUndefined();
  });
});

describe.runIf(isPosix)('checks that run a host program', () => {
  let folder: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'programs-'));
    vi.stubEnv('PATH', `${folder}:${process.env.PATH}`);
  });
  afterEach(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
  const program = (name: string, script: string) =>
    writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const run = (definition: CheckDefinition) => {
    const settings = { clock: realEnv.clock, outputMaxSize: 4096, tls: () => ({}) };
    return createProbe({ ...definition, Interval: 1e9 }, settings)(new AbortController().signal);
  };

  it("queries systemd for a unit's state", async () => {
    program(
      'systemctl',
      '[ "$*" = "is-active -- web.service" ] && echo active && exit 0\necho inactive; exit 3',
    );
    expect(await run({ OSService: 'web.service' })).toEqual({ status: 'passing', output: 'active\n' });
    expect(await run({ OSService: 'db.service' })).toEqual({ status: 'critical', output: 'inactive\n' });
  });

  it('runs a command in a Docker container, which need not have the shell that the check names', async () => {
    // Like Docker's CLI, this exits with 1 for its own errors.
    program(
      'docker',
      `case "$*" in
      "exec -- c1 "*) shift 3; "$@";;
      "exec -- restarted "*) echo "Error response from daemon: container is not running" >&2; exit 1;;
      inspect*" c1" | inspect*" restarted") echo running;;
      inspect*" stopped") echo exited;;
      *) exit 1;;
    esac`,
    );
    const check = { DockerContainerID: 'c1', ScriptArgs: ['sh', '-c', 'echo "two  words"; exit 1'] };
    const warning = { status: 'warning', output: 'two  words\n' };
    expect(await run(check)).toEqual(warning);
    expect(await run({ ...check, Shell: '/bin/missing' })).toEqual(warning);
    for (const DockerContainerID of ['gone', 'stopped', 'restarted'])
      expect(await run({ ...check, DockerContainerID })).toMatchObject({ status: 'critical' });
  });
});

describe('definition validation', () => {
  const interval = 'Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks';
  const ttl = 'TTL must be > 0 for TTL checks';
  const cases: readonly [Partial<CheckDefinition>, string | undefined][] = [
    [{}, ttl],
    [{ TTL: -5e6 }, ttl],
    [{ TTL: 5e6 }, undefined],
    [{ HTTP: 'http://a' }, interval],
    [{ HTTP: 'http://a', Interval: 1e6 }, undefined],
    [{ TCP: 'a:1', Interval: 0 }, interval],
    [{ UDP: 'a:1' }, interval],
    [{ GRPC: 'a:1' }, interval],
    [{ H2PING: 'a:1' }, interval],
    [{ ScriptArgs: ['true'] }, interval],
    [{ HTTP: 'http://a', Interval: 5e6, TTL: 5e6 }, 'Interval and TTL cannot both be specified'],
    [{ AliasService: 'a' }, undefined],
    [{ AliasNode: 'a', TCP: 'a:1', Interval: 5e6 }, 'Interval cannot be set for Alias checks'],
    [{ AliasService: 'a', TTL: 5e6 }, 'TTL must be not be set for Alias checks'],
    [{ TTL: 5e6, OutputMaxSize: -1 }, 'MaxOutputMaxSize must be positive'],
    [
      { TTL: 5e6, FailuresBeforeWarning: 2 },
      "FailuresBeforeWarning can't be higher than FailuresBeforeCritical",
    ],
  ];
  it.each(cases)('%o', (fields, expected) => {
    expect(checkDefinitionProblem(define(fields))).toBe(expected);
  });
});
