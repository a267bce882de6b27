/** The dependencies that the parts of `FloatingHealth` share. */

import type { Task } from '../../rpc/floating-messages.ts';
import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';

export interface HealthOptions extends LocalAgentOptions {
  readonly registry: () => Registry;
  /** Removes the service of a check whose failure is confirmed. */
  readonly remove: (checkId: string) => void;
  /** Reloads the placements, which may have changed unnoticed. */
  readonly refresh: () => void;
  /** See `LocalOperations`. */
  readonly awaitPlacement: (checkId: string, generation: number) => Promise<void> | undefined;
  readonly awaitSync: (checkId: string) => Promise<void>;
  /** See `Absence.account`. */
  readonly account: (task: Task & { readonly kind: 'account' }) => Promise<boolean>;
  /** Syncs the deferred check outputs of a floating service. Never rejects. */
  readonly syncOutputs: (id: string) => Promise<void>;
}
