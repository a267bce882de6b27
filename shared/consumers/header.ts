/** The request header that keeps a lookup from being counted twice, or at all. */

/** Lower case. A request with this header is not counted, unless an agent receives it as `RELAYED`. */
export const LOOKUP_HEADER = 'x-proconsul-lookup';
/** A gateway has counted the request, or the sender only inspects the service. */
export const IGNORED = 'ignored';
/** The request comes from a gateway on Workers, which cannot report. */
export const RELAYED = 'relayed';
export const UNCOUNTED = { [LOOKUP_HEADER]: IGNORED };
