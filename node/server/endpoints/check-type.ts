/** Infers a check's type from its definition, for catalog registrations that omit it. */

import type { HealthCheckDefinition } from '../../../shared/model/catalog.ts';

/** Returns '' if no type matches. */
export function checkTypeOf(definition: HealthCheckDefinition): string {
  const hasInterval = definition.Interval !== undefined && definition.Interval !== '';
  if (definition.GRPC && hasInterval) return 'grpc';
  if (definition.HTTP && hasInterval) return 'http';
  if (definition.TTL) return 'ttl';
  if (definition.TCP && hasInterval) return 'tcp';
  if (definition.AliasNode || definition.AliasService) return 'alias';
  const isScript = (definition.ScriptArgs?.length ?? 0) > 0 && hasInterval;
  if (isScript && definition.DockerContainerID) return 'docker';
  return isScript ? 'script' : '';
}
