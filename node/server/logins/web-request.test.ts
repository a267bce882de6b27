import { expect, test, vi } from 'vitest';
import { fetchText } from './web-request.ts';

test('a timeout error names the host', async () => {
  vi.spyOn(AbortSignal, 'timeout').mockReturnValueOnce(AbortSignal.abort());
  await expect(fetchText('http://idp.example/keys')).rejects.toThrow(
    'idp.example did not respond within 10 s',
  );
});
