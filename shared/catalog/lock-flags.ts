/** The flags with which Consul's client libraries mark the keys of locks and semaphores. They never modify a key with others. */

export const LOCK_FLAGS = 3304740253564472344n;
export const SEMAPHORE_FLAGS = 16210313421097356768n;
