/** The response header in which a reload lists the changed keys that need a restart, separated by commas. */

export const RESTART_HEADER = 'X-Proconsul-Restart-Required';
