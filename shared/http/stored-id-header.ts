/** In the response to a registration: the derived ID under which the instance is stored, encoded with `encodeURI`. */
export const STORED_ID_HEADER = 'X-Proconsul-Stored-Id';
