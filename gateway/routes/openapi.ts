/** The gateway's `/openapi.json`: the agents' operations plus its built-in endpoints. */

import { renderJson } from '../../shared/formats/json.ts';
import { openApiDocument } from '../../shared/model/api/openapi.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { GATEWAY_OPERATIONS } from '../http/operations.ts';

let rendered: string | undefined;

/** Renders the document on first use. */
export function openApiText(): string {
  rendered ??= renderJson(openApiDocument({ ...OPERATIONS, ...GATEWAY_OPERATIONS }), false);
  return rendered;
}
