/** The dependencies that the parts of `FloatingHealth` share. */

import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';

export interface HealthOptions extends LocalAgentOptions {
  readonly registry: () => Registry;
  /** Removes the service of a check whose failure is confirmed. */
  readonly remove: (checkId: string) => void;
  /** Reloads the placements, which may have changed unnoticed. */
  readonly refresh: () => void;
  /** Syncs the deferred check outputs of a floating service. Never rejects. */
  readonly syncOutputs: (id: string) => Promise<void>;
}
