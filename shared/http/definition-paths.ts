/** The paths that list instances with their definitions. */

export const CATALOG_DEFINITIONS_PATH = '/v1/internal/proconsul/definitions';
export const AGENT_DEFINITIONS_PATH = '/v1/agent/definitions';
