import { mkdtempSync, renameSync, symlinkSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { isPosix } from '../../shared/testing/platform.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { watchFiles } from './file-watch.ts';

test.runIf(isPosix)('reports changes to files, directories and symlink targets once they settle', () => {
  const folder = mkdtempSync(join(tmpdir(), 'file-watch-test-'));
  const at = (name: string) => join(folder, name);
  const configuration = mkdtempSync(at('conf-'));
  writeFileSync(at('old.pem'), 'old');
  symlinkSync(at('old.pem'), at('cert.pem'));
  const { clock } = simulatedEnv(1);
  let notifications = 0;
  const stop = watchFiles(
    () => [configuration, at('cert.pem')],
    clock,
    () => void notifications++,
  );
  const after = (seconds: number) => {
    for (let i = 0; i < seconds; i++) clock.advance(1000);
    return notifications;
  };
  expect(after(5)).toBe(0);
  writeFileSync(join(configuration, 'a.hcl'), '');
  expect(after(1)).toBe(0);
  writeFileSync(join(configuration, 'a.hcl'), 'ports {}');
  expect(after(1)).toBe(0);
  expect(after(5)).toBe(1);
  // Kubernetes updates mounted secrets by swapping a symlink.
  writeFileSync(at('new.pem'), 'newer');
  symlinkSync(at('new.pem'), at('next'));
  renameSync(at('next'), at('cert.pem'));
  expect(after(5)).toBe(2);
  unlinkSync(at('cert.pem'));
  expect(after(5)).toBe(3);
  stop();
  writeFileSync(at('cert.pem'), 'x');
  expect(after(5)).toBe(3);
});

test.runIf(isPosix)('a path that cannot be examined counts as changed', () => {
  const path = join(mkdtempSync(join(tmpdir(), 'file-watch-test-')), 'cert.pem');
  writeFileSync(path, '');
  const { clock } = simulatedEnv(1);
  let notifications = 0;
  watchFiles(
    () => [path],
    clock,
    () => void notifications++,
  );
  unlinkSync(path);
  symlinkSync(path, path);
  clock.advance(5000);
  expect(notifications).toBe(1);
});
