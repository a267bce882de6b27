/** The `probesLocalhost` of protocol level 10, for its logs. */

import { NETWORK_TARGETS } from '../../../../shared/instances/check-targets.ts';
import type { CheckDefinition } from '../../../../shared/model/definitions.ts';

const LOCAL_TARGET =
  /^(?:https?:\/\/(?:[^/@]*@)?)?(?:(?:[\w.-]+\.)?localhost\.?|127(?:\.\d+){1,3}|0\.0\.0\.0|\[::1?\]|(?=:\d))(?:[:/?#]|$)/i;

export function probedLocalhost(check: CheckDefinition): boolean {
  return NETWORK_TARGETS.some((field) => LOCAL_TARGET.test(check[field] ?? ''));
}
