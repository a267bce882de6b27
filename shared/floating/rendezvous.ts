/** Rendezvous hashing (Thaler & Ravishankar 1998): gateways and leaders pick the same owner, and few owners move when the pool changes. */

/**
 * Orders candidates by their score for a key, best first. Removing a candidate reassigns only its own keys.
 *
 * @param nameOf must return the same name in every process and across restarts
 */
export function byRendezvous<T>(
  key: string,
  candidates: readonly T[],
  nameOf: (candidate: T) => string,
): T[] {
  const seed = seedOf(key);
  const scored = candidates.map((candidate) => {
    const name = nameOf(candidate);
    return { candidate, name, score: finish(hashText(seed, name)) };
  });
  return scored
    .sort((a, b) => b.score - a.score || (a.name < b.name ? -1 : 1))
    .map(({ candidate }) => candidate);
}

/** The first of `byRendezvous`, without sorting the others. */
export function firstByRendezvous<T>(
  key: string,
  candidates: readonly T[],
  nameOf: (candidate: T) => string,
): T | undefined {
  const seed = seedOf(key);
  let best: { candidate: T; name: string; score: number } | undefined;
  for (const candidate of candidates) {
    const name = nameOf(candidate);
    const score = finish(hashText(seed, name));
    if (best === undefined || score > best.score || (score === best.score && name < best.name))
      best = { candidate, name, score };
  }
  return best?.candidate;
}

function seedOf(key: string): number {
  return hashText(hashText(0x811c9dc5, key), '\0');
}

/** FNV-1a over UTF-16 code units, 32 bits. */
function hashText(seed: number, text: string): number {
  let hash = seed;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    hash = Math.imul(hash ^ (unit & 0xff), 0x01000193);
    hash = Math.imul(hash ^ (unit >>> 8), 0x01000193);
  }
  return hash >>> 0;
}

/** MurmurHash3's finalizer: FNV alone lets names that differ only at the end score alike. */
function finish(hash: number): number {
  let h = hash;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
