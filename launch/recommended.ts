/** The recommended settings for `npm start` and `npm run cluster`. */

import { assignment, type Installation, recommendedFor } from '../shared/recommended-settings.ts';

export function recommendedServerFlags(installation: Installation): string[] {
  return recommendedFor('server', installation).map(({ name, value }) => `-hcl=${assignment(name, value)}`);
}

/** The user's own variables take precedence. */
export function recommendedVariables(installation: Installation): Record<string, string> {
  return Object.fromEntries(
    recommendedFor('gateway', installation).map(({ name, value }) => [name, process.env[name] ?? `${value}`]),
  );
}
