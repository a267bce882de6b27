/**
 * Runs before the build in `npm start` and `npm run cluster`, which would overwrite a running instance's
 * files.
 */

import { requirePorts } from './programs.ts';

await requirePorts([8500]);
