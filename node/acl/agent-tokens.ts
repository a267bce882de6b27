/** The tokens an agent uses for its own operations and for requests without a token. */

/** The `acl.tokens` settings. '' means no token. */
export type ConfiguredTokens = OwnTokens & InitialTokens;

interface OwnTokens {
  readonly agent: string;
  readonly agentRecovery: string;
  readonly configFileServiceRegistration: string;
  readonly default: string;
  readonly dns: string;
  readonly replication: string;
}

interface InitialTokens {
  readonly initialAgent: string;
  readonly initialDiscovery: string;
  readonly initialGateway: string;
  readonly initialManagement: string;
}

export type AgentTokenKind = keyof OwnTokens;
/** Tokens set through the API. They override the configuration. */
export type SetTokens = Partial<OwnTokens>;

export class AgentTokens {
  #configured: ConfiguredTokens;
  #set: SetTokens;
  readonly #persist: (set: SetTokens) => void;
  readonly #listeners = new Set<(kind: AgentTokenKind) => void>();

  /**
   * @param persisted the tokens persisted before a restart
   * @param persist persists the tokens set through the API; if it throws, the old token stays in use
   */
  constructor(
    configured: ConfiguredTokens,
    persisted: SetTokens = {},
    persist: (set: SetTokens) => void = () => undefined,
  ) {
    this.#configured = configured;
    this.#set = persisted;
    this.#persist = persist;
  }

  /** Used for requests without a token. */
  get default(): string {
    return this.#secret('default');
  }

  /** Used for DNS queries, which cannot carry a token. */
  get dns(): string {
    return this.#secret('dns') || this.default;
  }

  /** Used for the agent's own operations: node registration, deregistrations and coordinate updates. */
  get agent(): string {
    return this.#secret('agent') || this.default;
  }

  /** Grants access to this agent while no server is reachable. */
  get agentRecovery(): string {
    return this.#secret('agentRecovery');
  }

  /** Used by servers to replicate from the primary datacenter. */
  get replication(): string {
    return this.#secret('replication');
  }

  /** Used for services and checks in configuration files that specify no token. */
  get configFileServiceRegistration(): string {
    return this.#secret('configFileServiceRegistration') || this.default;
  }

  /** The secrets of the tokens that a new leader creates. */
  get initial(): InitialTokens {
    return this.#configured;
  }

  /** Takes effect immediately. '' clears the token. */
  set(kind: AgentTokenKind, secret: string): void {
    const set = { ...this.#set, [kind]: secret };
    this.#persist(set);
    this.#set = set;
    for (const listener of [...this.#listeners]) listener(kind);
  }

  /**
   * Applies a reload. Tokens set through the API survive only if they were persisted.
   *
   * @param persisted undefined if the file could not be read, which keeps them all
   */
  configure(configured: ConfiguredTokens, persisted: SetTokens = this.#set): void {
    this.#configured = configured;
    this.#set = persisted;
    for (const listener of [...this.#listeners]) listener('default');
  }

  /** @returns a function that unsubscribes */
  subscribe(listener: (kind: AgentTokenKind) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #secret(kind: AgentTokenKind): string {
    return this.#set[kind] ?? this.#configured[kind];
  }
}
