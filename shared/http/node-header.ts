/** In `X-Proconsul-Node`, a name that no agent has. The CLI, also that of earlier releases, recognizes a gateway by its 404. */
export const NO_AGENT = '*';
