import { expect, onTestFinished, test, vi } from 'vitest';
import { showPage } from '../testing/show-page.tsx';
import { SignInPage } from './views.tsx';

test('says what it waits for while the identity provider does not respond', async () => {
  vi.stubGlobal('document', {});
  onTestFinished(() => void vi.unstubAllGlobals());
  const signIn = { session: { state: { kind: 'loading' } }, isRedeeming: true };
  const page = await showPage(<SignInPage root="/ui/" signIn={signIn} />);
  expect(page.text()).toBe('Waiting for the identity provider…');
});
