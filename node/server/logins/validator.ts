/** The interface through which auth methods authenticate credentials. */

import { refused } from '../../../shared/errors.ts';
import { fromTree, readTree, SchemaError } from '../../../shared/model/read-tree.ts';
import type { Schema, StructSchema } from '../../../shared/model/schema.ts';

/** An authenticated identity. */
export interface Identity {
  /** The fields available to selectors, matching the validator's `selectable` schema. */
  readonly selectable: unknown;
  /** The variables that binding rules can interpolate into names. */
  readonly variables: Readonly<Record<string, string>>;
}

/** An auth method with its parsed configuration. */
export interface Validator {
  /** The schema of the fields available to binding rule selectors. */
  readonly selectable: Schema;
  /** Names of the variables that every identity has. */
  readonly variables: readonly string[];
  /** Checks that the identity provider is reachable, and rejects with the reason if not. */
  probe(): Promise<void>;
  /** Rejects if the credential is invalid. */
  identify(credential: string): Promise<Identity>;
}

/** @throws ConsulError 500 for unknown keys and invalid values */
export function readConfig<T>(shape: StructSchema<T>, config: Readonly<Record<string, unknown>>): T {
  const bad = (text: string) => refused(`Invalid Auth Method: error decoding config: ${text}`);
  try {
    const { tree, unknownKeys } = readTree(shape, config, { isBody: true });
    if (unknownKeys.length > 0)
      throw bad(`1 error(s) decoding:\n\n* '' has invalid keys: ${unknownKeys.join(', ')}`);
    return fromTree(shape, tree);
  } catch (error) {
    throw error instanceof SchemaError ? bad(error.message) : error;
  }
}
