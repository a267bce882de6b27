/** Compiles programs with TypeScript 5, as applications that use the package do. */

import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { npmTool } from '../cache.ts';

/** Checking these declarations would take most of the time, and they are not ours. */
const THIRD_PARTY = /\/node_modules\/(?!.*\/node_modules\/)(?!proconsul(-client)?\/)/;

/**
 * Works like `tsc`, and checks the package's declarations as well as the program.
 * @returns the errors, or ''
 */
export async function compileWithTypeScript5(cwd: string, commandLine: string): Promise<string> {
  const ts = createRequire(import.meta.url)(join(await npmTool('typescript@5.9.3'), '../typescript'));
  const { options, fileNames, errors } = ts.parseCommandLine(commandLine.split(' '));
  const host = {
    ...ts.createCompilerHost(options),
    getCurrentDirectory: () => cwd,
    jsDocParsingMode: ts.JSDocParsingMode.ParseForTypeErrors,
  };
  const paths = fileNames.map((name: string) => resolve(cwd, name));
  const program = ts.createProgram(paths, options, host);
  const diagnostics = [...errors, ...program.getOptionsDiagnostics(), ...program.getGlobalDiagnostics()];
  for (const file of program.getSourceFiles()) {
    diagnostics.push(...program.getSyntacticDiagnostics(file));
    if (!THIRD_PARTY.test(file.fileName)) diagnostics.push(...program.getSemanticDiagnostics(file));
  }
  // Without a file, `emit` would check all of them.
  for (const path of paths) diagnostics.push(...program.emit(program.getSourceFile(path)).diagnostics);
  return ts.formatDiagnostics(diagnostics, host);
}
