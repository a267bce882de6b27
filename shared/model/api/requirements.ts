/** The operations that some clusters lack, derived from their declarations. The builds replace this file with its value. */

import { OPERATIONS } from './operations.ts';
import type { Requirement } from './support.ts';

/** By the operation's name. Undefined for an operation that every cluster has. */
export const REQUIREMENTS: Readonly<Partial<Record<keyof typeof OPERATIONS, Requirement>>> =
  Object.fromEntries(
    Object.entries(OPERATIONS).flatMap(([name, { method, origin, otherwise, route }]) =>
      origin === undefined
        ? []
        : [
            [
              name,
              {
                method,
                route,
                ...origin,
                ...(otherwise?.[404] !== undefined && { reportsMissingObjects: true }),
              },
            ],
          ],
    ),
  );
