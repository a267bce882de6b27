/** The index with which a read blocks for its whole wait. A higher one blocks for only 25 s. */
export async function currentIndex(url: string, path: string, token = ''): Promise<number> {
  const response = await fetch(`${url}/v1/${path}`, { headers: { 'X-Consul-Token': token } });
  const text = await response.text();
  const index = response.headers.get('X-Consul-Index');
  if (index === null) throw new Error(`${path} has no index: ${response.status} ${text}`);
  return Number(index);
}
