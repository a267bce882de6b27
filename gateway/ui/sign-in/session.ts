/** The tab's sign-in: its token, whose it is, and what happens to requests when it expires. */

import { type Clock, sleep } from '../../../shared/env.ts';
import { ApiError, type CallApi } from '../api.ts';
import { Visit } from '../visit.ts';
import { type Account, accountOf, hasEnded, isUnknownToken, isValid, seesNothing } from './account.ts';
import type { SavedToken } from './saved-token.ts';

export type SessionState =
  | { readonly kind: 'loading' }
  /** `isLockedOut`: there is nothing to see without signing in. `hasExpired`: the saved token is invalid. */
  | { readonly kind: 'anonymous'; readonly isLockedOut: boolean; readonly hasExpired: boolean }
  /** `account` is undefined until an agent has responded. */
  | { readonly kind: 'signed-in'; readonly account: Account | undefined }
  | { readonly kind: 'expired'; readonly account: Account };

export interface SessionOptions {
  readonly callWith: (token: string) => CallApi;
  readonly saved: SavedToken;
  readonly clock: Clock;
  readonly onChange: () => void;
  /** A replaced login token could not be deleted. */
  readonly onLeftover: (error: unknown) => void;
}

/** Pages have their own loading and error states, so they do not wait longer for the first check. */
const LOADING_MS = 3000;
const RETRY_MS = 5000;
/** How long requests wait for the same person. Later, a confirmed write may no longer do what they confirmed. */
const RENEWAL_MS = 120_000;
const RECHECK_MS = 15_000;

/** Invariant: `visit` is suspended exactly in the state `expired`, and only one person's tokens ever enter it. */
export class Session {
  state: SessionState = { kind: 'loading' };
  visit = this.#visitOf('');
  readonly #options: SessionOptions;
  /** Numbers the changes of token. The result of an earlier one's check is dropped. */
  #turn = 0;

  constructor(options: SessionOptions) {
    this.#options = options;
  }

  start(): Promise<void> {
    const { saved } = this.#options;
    saved.watch(() => void (saved.read() === this.visit.token || this.#adopt(saved.read())));
    return this.#adopt(saved.read());
  }

  /**
   * @param keepsDrafts hands the drafts to the new visit. Only drafts that are on screen anyway can be handed over.
   * @throws ApiError unless the token is valid
   */
  async signIn(token: string, isKept: boolean, keepsDrafts = false): Promise<void> {
    // `fetch` rejects other characters in a header, as if the agent were unreachable.
    const account = /^[ -~]+$/.test(token) ? await accountOf(this.#options.callWith(token)) : null;
    if (account === null) throw new ApiError(403, 'ACL not found');
    this.#turn++;
    const saving = this.save(token, { isKept });
    this.#enter(token, { kind: 'signed-in', account }, keepsDrafts && !this.visit.isSuspended);
    await saving;
  }

  /** Saves a token for all tabs at once, then deletes the login token that it replaces. Never rejects. */
  save(...token: Parameters<SavedToken['write']>): Promise<void> {
    return this.#replace(...token).catch(this.#options.onLeftover);
  }

  /** Ends the sign-in in every tab. @throws ApiError if a login token may still be valid */
  signOut(): Promise<void> {
    const replacing = this.#replace('');
    void this.#adopt('');
    return replacing;
  }

  async #replace(...[token, options]: Parameters<SavedToken['write']>): Promise<void> {
    const { callWith, saved } = this.#options;
    const replaced = saved.isOwn() ? saved.read() : '';
    saved.write(token, options);
    if (replaced === '' || replaced === token) return;
    await callWith(replaced)({ method: 'POST', path: '/v1/acl/logout' }).catch((error: unknown) => {
      if (!isUnknownToken(error)) throw error;
    });
  }

  /** Switches to the saved token. An expired one stays saved, since its removal would sign the other tabs out. */
  async #adopt(token: string, hasExpired = false): Promise<void> {
    const { callWith, clock, saved } = this.#options;
    const subject = saved.read() === token && saved.isOwn() ? saved.subject() : undefined;
    const turn = ++this.#turn;
    const anonymous = (isLockedOut: boolean): SessionState => ({
      kind: 'anonymous',
      isLockedOut,
      hasExpired,
    });
    // The pages of a user who has signed out must not stay on screen.
    if (token === '' && this.visit.token !== '') this.#enter('', { kind: 'loading' });
    const showPages = () => {
      if (turn !== this.#turn || this.state.kind !== 'loading') return;
      this.#enter(token, token === '' ? anonymous(false) : { kind: 'signed-in', account: undefined });
    };
    const timer = clock.setTimer(LOADING_MS, showPages);
    try {
      const found = await (token === '' ? seesNothing : accountOf)(callWith(token));
      if (turn !== this.#turn) return;
      if (typeof found === 'boolean') this.#enter('', anonymous(found));
      else if (found === null) await this.#adopt('', true);
      else this.#enter(token, { kind: 'signed-in', account: { ...found, subject } });
    } catch (error) {
      showPages();
      const isTemporary = !(error instanceof ApiError) || ![400, 401].includes(error.status);
      if (isTemporary)
        clock.setTimer(RETRY_MS, () => void (turn === this.#turn && this.#adopt(token, hasExpired)));
    } finally {
      timer.cancel();
    }
  }

  #enter(token: string, state: SessionState, keepsDrafts = false): void {
    const { visit } = this;
    const [subject, next] = [this.state, state].map((each) =>
      'account' in each ? each.account?.subject : undefined,
    );
    if (token === visit.token || (subject !== undefined && subject === next)) visit.resume(token);
    else {
      this.visit = this.#visitOf(token);
      if (keepsDrafts) for (const draft of visit.drafts) this.visit.setDraft(...draft);
      else if (visit.hasUnsavedWork)
        this.visit.announce('The unsaved changes of the previous sign-in were discarded.');
      visit.end();
    }
    this.state = state;
    this.#options.onChange();
  }

  #visitOf(first: string): Visit {
    const visit: Visit = new Visit(first, async (request) => {
      const { token } = visit;
      try {
        return await this.#options.callWith(token)(request);
      } catch (error) {
        // A refused request was not applied, so it can be sent again with the same person's next token.
        if (isUnknownToken(error) && (await this.#isReplaced(visit, token))) return visit.call(request);
        throw error;
      }
    });
    return visit;
  }

  /** Suspends the visit if its token has ended. A 403 alone proves nothing: another datacenter refuses a local token with the same error. */
  async #isReplaced(visit: Visit, token: string): Promise<boolean> {
    const account = 'account' in this.state ? this.state.account : undefined;
    const isOver = () => visit.isSuspended || visit.token !== token;
    if (account === undefined || isOver()) return isOver();
    if (!(await hasEnded(this.#options.callWith(token), account)) || isOver()) return isOver();
    visit.suspend();
    this.state = { kind: 'expired', account };
    this.#options.onChange();
    void this.#awaitRenewal(visit, account);
    return true;
  }

  /** A token only seems to have ended if it has yet to replicate, and the primary datacenter is unreachable. */
  async #awaitRenewal(visit: Visit, account: Account): Promise<void> {
    const { callWith, clock } = this.#options;
    const { state } = this;
    for (const endMs = clock.monotonicMs() + RENEWAL_MS; clock.monotonicMs() < endMs;) {
      await sleep(clock, RECHECK_MS);
      const isBack = this.state === state && (await isValid(callWith(visit.token)));
      if (this.state !== state) return;
      if (isBack) return this.#enter(visit.token, { kind: 'signed-in', account });
    }
    visit.stopWaiting();
  }
}
