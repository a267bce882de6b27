/** The variables with which a test run saves CPU time, for scenarios that inherit no others. */

const { GOGC, GOMEMLIMIT, NODE_COMPILE_CACHE } = process.env;

export const TUNING_VARIABLES = { GOGC, GOMEMLIMIT, NODE_COMPILE_CACHE };

/** Node's flags for processes that allocate quickly while other tests keep all cores busy. */
export const SIMULATION_FLAGS = [
  '--min-semi-space-size=32',
  '--no-parallel-scavenge',
  '--invocation-count-for-turbofan=30000',
];
