// Shortens hashes for display, and remembers them until the page is reloaded. The server looks up files only by whole
// hashes, so this is how a shortened hash of a file without findings leads back to it.

export const SHORT_DIGITS = 12;
/** About 2 MB. */
const MAX_REMEMBERED = 10_000;

const shown = new Map<string, string>();

export function shortHash(hash: string): string {
  const digits = hash.slice(0, SHORT_DIGITS);
  shown.delete(digits);
  shown.set(digits, hash);
  const [oldest] = shown.keys();
  if (oldest && shown.size > MAX_REMEMBERED) shown.delete(oldest);
  return digits;
}

/** Returns the hash that was last shown as these digits. */
export function wholeHash(digits: string): string | undefined {
  return shown.get(digits);
}
